<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>paddock.compat</groupId>
  <artifactId>java-server</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <!-- The release whose list of dependencies is taken; the server jars themselves are copied by version (deps.py). -->
    <line>3.9.5</line>
  </properties>
  <dependencies>
    <dependency><groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId><version>${line}</version></dependency>
    <!-- The server and its shell use these, but the artifact above leaves them to the one who runs it. -->
    <dependency><groupId>ch.qos.logback</groupId><artifactId>logback-classic</artifactId><version>1.3.15</version></dependency>
    <dependency><groupId>org.xerial.snappy</groupId><artifactId>snappy-java</artifactId><version>1.1.10.5</version></dependency>
    <dependency><groupId>io.dropwizard.metrics</groupId><artifactId>metrics-core</artifactId><version>4.1.12.1</version></dependency>
    <dependency><groupId>com.fasterxml.jackson.core</groupId><artifactId>jackson-databind</artifactId><version>2.18.1</version></dependency>
    <dependency><groupId>org.eclipse.jetty</groupId><artifactId>jetty-servlet</artifactId><version>9.4.58.v20250814</version></dependency>
    <dependency><groupId>commons-cli</groupId><artifactId>commons-cli</artifactId><version>1.5.0</version></dependency>
    <dependency><groupId>org.jline</groupId><artifactId>jline</artifactId><version>3.25.1</version></dependency>
    <dependency><groupId>jline</groupId><artifactId>jline</artifactId><version>2.14.6</version></dependency>
  </dependencies>
  <profiles>
    <!-- Netty is an optional dependency of this release, but its secure client port needs it. -->
    <profile>
      <id>netty</id>
      <activation><property><name>line</name><value>3.10.0</value></property></activation>
      <dependencies>
        <dependency><groupId>io.netty</groupId><artifactId>netty-handler</artifactId><version>4.1.138.Final</version></dependency>
        <dependency>
          <groupId>io.netty</groupId><artifactId>netty-transport-native-epoll</artifactId><version>4.1.138.Final</version>
          <classifier>linux-x86_64</classifier>
        </dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
