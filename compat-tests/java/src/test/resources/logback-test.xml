<configuration>
  <appender name="LOG" class="ch.qos.logback.core.ConsoleAppender">
    <!-- ./run reads requests from the standard output. -->
    <target>System.err</target>
    <encoder><pattern>%d{HH:mm:ss.SSS} %-5level [%thread] %logger{0}: %msg%n</pattern></encoder>
  </appender>
  <root level="WARN"><appender-ref ref="LOG"/></root>
</configuration>
