<?xml version="1.0" encoding="UTF-8"?>
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>nodedb</groupId>
  <artifactId>spark</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>com.datastax.spark</groupId><artifactId>spark-cassandra-connector-assembly_2.12</artifactId><version>3.5.1</version></dependency>
  </dependencies>
</project>
