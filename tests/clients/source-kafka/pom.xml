<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- The Kafka that `cargo xtask take-over` copies from. That command fills in the release. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>chronik</groupId>
  <artifactId>source-kafka</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <!-- It comes first, so that Maven takes its slf4j-api, and not the older one of Kafka. -->
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>2.0.20</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>${kafka.version}</version></dependency>
  </dependencies>
</project>
