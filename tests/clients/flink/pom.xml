<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Flink with its local cluster and its connector for Kafka, which brings a Kafka client of its own. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>chronik</groupId>
  <artifactId>flink</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <!-- The latest release that has a connector for Kafka, and flink-connector-base. -->
    <flink.version>2.3.0</flink.version>
  </properties>
  <dependencies>
    <dependency><groupId>org.apache.flink</groupId><artifactId>flink-clients</artifactId><version>${flink.version}</version></dependency>
    <dependency><groupId>org.apache.flink</groupId><artifactId>flink-connector-base</artifactId><version>${flink.version}</version></dependency>
    <dependency><groupId>org.apache.flink</groupId><artifactId>flink-connector-kafka</artifactId><version>5.1.0-2.3</version></dependency>
  </dependencies>
</project>
