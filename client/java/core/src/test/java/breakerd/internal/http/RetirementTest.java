package breakerd.internal.http;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Outcome;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

class RetirementTest {
  @TestFactory
  Stream<DynamicTest> followsTheSharedRule() throws IOException {
    JsonNode scenarios = new ObjectMapper().readTree(new File("../../../tests/data/retirement.json")).required("scenarios");
    return StreamSupport.stream(scenarios.spliterator(), false)
        .map(scenario -> DynamicTest.dynamicTest(scenario.get("name").asText(), () -> play(scenario.get("steps"))));
  }

  @Test
  void connectionIsRetiredAfterAboutAMinute() {
    KeptConnection connection = new KeptConnection(new Upstream(0), "10.0.0.5:80", false, 0);
    assertFalse(connection.isRetired(TimeUnit.SECONDS.toNanos(50) - 1));
    assertTrue(connection.isRetired(TimeUnit.SECONDS.toNanos(70)));
  }

  @Test
  void addressesAreNamedAsInOtherLibraries() {
    for (String host : List.of("10.0.0.5", "[::1]", "[fd00::]", "[fd00:0:0:1::5]", "[fd00::1:0:0:10:5]", "[1:0:2:3:4:5:6:7]")) {
      assertEquals(host + ":443", InstanceNames.of(new InetSocketAddress(host, 443)));
    }
  }

  private static void play(JsonNode steps) {
    Upstream upstream = new Upstream(0);
    Map<String, KeptConnection> named = new HashMap<>();
    long now = 0;
    for (JsonNode step : steps) {
      now = step.has("at_ms") ? TimeUnit.MILLISECONDS.toNanos(step.get("at_ms").asLong()) : now;
      Outcome outcome =
          Outcome.of(Outcome.Result.valueOf(step.get("result").asText().toUpperCase(Locale.ROOT)), step.path("kind").asText());
      int retired = 0;
      for (int call = 0; call < step.path("times").asInt(1); call++) {
        KeptConnection fresh = new KeptConnection(upstream, "10.0.0.5:80", false, now);
        KeptConnection connection = step.has("on") ? named.computeIfAbsent(step.get("on").asText(), name -> fresh) : fresh;
        boolean wasRetired = connection.isRetired(now);
        connection.judge(outcome, TimeUnit.MILLISECONDS.toNanos(step.path("took_ms").asLong()), now);
        retired += !wasRetired && connection.isRetired(now) ? 1 : 0;
      }
      assertEquals(step.get("retired").asInt(), retired, step.toString());
    }
  }
}
