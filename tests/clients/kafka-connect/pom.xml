<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Kafka Connect's connectors for files: Kafka's own jars have the rest. It runs in the worker of the release that the other tests have. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>chronik</groupId>
  <artifactId>kafka-connect</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <plugin.version>4.4.0</plugin.version>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId><artifactId>connect-file</artifactId><version>${plugin.version}</version>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
  </dependencies>
</project>
