<?xml version="1.0" encoding="UTF-8"?>
<!-- The template of the POM that each library installs under the last release's version. See the profile "library" in pom.xml. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>breakerd</groupId>
  <artifactId>${project.artifactId}</artifactId>
  <version>${released.version}</version>
  <dependencies>
    <dependency>
      <groupId>breakerd</groupId>
      <artifactId>breakerd-client</artifactId>
      <version>${project.version}</version>
    </dependency>
    <!-- Maven and Gradle ignore a dependency on another version of the same artifact, so its dependencies are repeated. -->
    ${released.dependencies}
  </dependencies>
</project>
