<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>breakerd</groupId>
    <artifactId>breakerd-parent</artifactId>
    <version>0.1.0</version>
  </parent>
  <artifactId>breakerd-client</artifactId>
  <dependencies>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter</artifactId>
      <version>5.12.2</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-api</artifactId>
      <version>1.76.0</version>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
