version: "2"
run:
  # The files of these kinds of tests would not be checked otherwise.
  build-tags: [system, measurement]
