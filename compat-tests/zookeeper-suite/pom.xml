<?xml version="1.0" encoding="UTF-8"?>
<!-- What ZooKeeper's tests need beside the server's jars, in the versions of its own build. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>paddock.compat</groupId>
  <artifactId>zookeeper-suite</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId><version>3.9.6</version><classifier>tests</classifier>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
    <dependency>
      <groupId>org.junit.platform</groupId><artifactId>junit-platform-console-standalone</artifactId><version>1.6.2</version>
    </dependency>
    <dependency><groupId>org.apache.kerby</groupId><artifactId>kerb-simplekdc</artifactId><version>2.0.0</version></dependency>
  </dependencies>
</project>
