"""The hooks tell the library that there are 16 workers."""

from breakerd.gunicorn import nworkers_changed, post_fork  # noqa: F401

wsgi_app = "shop:app"
workers = 2
threads = 8
