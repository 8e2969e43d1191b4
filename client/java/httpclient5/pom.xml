<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>breakerd</groupId>
    <artifactId>breakerd-parent</artifactId>
    <version>0.2.5</version>
  </parent>
  <artifactId>breakerd-httpclient5</artifactId>
  <dependencies>
    <dependency>
      <groupId>breakerd</groupId>
      <artifactId>breakerd-client</artifactId>
      <version>${project.version}</version>
    </dependency>
    <!-- The application chooses the version. The tests are in ../http-tests. -->
    <dependency>
      <groupId>org.apache.httpcomponents.client5</groupId>
      <artifactId>httpclient5</artifactId>
      <version>5.6.5</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>
</project>
