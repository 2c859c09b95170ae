<?xml version="1.0" encoding="UTF-8"?>
<!-- The libraries that ./run and the stage `migration` download. ZooKeeper's own jars are those of the server, from lib/deps.py. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>paddock.compat</groupId>
  <artifactId>java-clients</artifactId>
  <version>1</version>
  <properties>
    <curator.version>5.9.0</curator.version>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.curator</groupId><artifactId>curator-recipes</artifactId><version>${curator.version}</version>
      <exclusions><exclusion><groupId>org.apache.zookeeper</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
    <dependency>
      <groupId>org.apache.curator</groupId><artifactId>curator-x-discovery</artifactId><version>${curator.version}</version>
      <exclusions><exclusion><groupId>org.apache.zookeeper</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
    <dependency><groupId>io.netty</groupId><artifactId>netty-handler</artifactId><version>4.1.130.Final</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-api</artifactId><version>2.0.20</version></dependency>
    <dependency><groupId>ch.qos.logback</groupId><artifactId>logback-classic</artifactId><version>1.6.10</version></dependency>
    <dependency>
      <groupId>org.junit.jupiter</groupId><artifactId>junit-jupiter</artifactId><version>6.1.3</version><scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.junit.platform</groupId><artifactId>junit-platform-console</artifactId><version>6.1.3</version><scope>test</scope>
    </dependency>
  </dependencies>
</project>
