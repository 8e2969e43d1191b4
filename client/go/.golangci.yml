version: "2"
run:
  # The files of the system tests would not be checked otherwise.
  build-tags: [system]
