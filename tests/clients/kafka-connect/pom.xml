<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Kafka Connect's connectors for files: Kafka's own jars have the rest. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>chronik</groupId>
  <artifactId>kafka-connect</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId><artifactId>connect-file</artifactId><version>${kafka.version}</version>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
  </dependencies>
</project>
