<?xml version="1.0" encoding="UTF-8"?>
<!-- The template of the POM that each library installs as version 0.1.0. See the profile "library" in pom.xml. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>breakerd</groupId>
  <artifactId>${project.artifactId}</artifactId>
  <version>0.1.0</version>
  <distributionManagement>
    <relocation>
      <version>${project.version}</version>
      <message>some builds of 0.1.0 have a security fault, so depend on ${project.version}</message>
    </relocation>
  </distributionManagement>
</project>
