package breakerd.internal.pool;

import static org.junit.jupiter.api.Assertions.assertEquals;

import breakerd.internal.pool.Reserve.Admission;
import breakerd.internal.pool.Reserve.Ending;
import breakerd.internal.pool.Reserve.Endpoint;
import breakerd.internal.pool.Reserve.Learned;
import breakerd.internal.pool.ServicePool.Connections;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.File;
import java.io.IOException;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** The rule of the reserve, by the vectors that all libraries share. */
class ReserveTest {
  private static final long MILLISECOND = 1_000_000;

  private final Reserve reserve = new Reserve();
  private final Map<String, Endpoint> endpoints = new HashMap<>();
  private final ServicePool pool = new ServicePool(reserve);
  private final Map<Endpoint, ServicePool.Name> names = new HashMap<>();

  static Iterable<JsonNode> cases() throws IOException {
    return new ObjectMapper().readTree(new File("../../../tests/data/reserve_vectors.json")).get("cases");
  }

  @ParameterizedTest(name = "{index}")
  @MethodSource("cases")
  void reserveFollowsTheVectors(JsonNode vector) {
    for (JsonNode step : vector.get("steps")) {
      Object result = null;
      for (int count = 0; count < step.path("times").asInt(1); count++) {
        result = run(step);
      }
      JsonNode expected = step.get("expect");
      if (expected != null) {
        assertEquals(expected.isArray() ? learned(expected) : expected.asText(), result, vector.get("name") + ": " + step);
      }
    }
  }

  private Object run(JsonNode step) {
    Endpoint endpoint = endpoints.computeIfAbsent(step.path("name").asText(), absent -> new Endpoint());
    ServicePool.Name name = names.computeIfAbsent(endpoint, absent -> new ServicePool.Name());
    long now = step.path("at").asLong() * MILLISECOND;
    long took = step.path("took").asLong() * MILLISECOND;
    int own = step.path("own").asInt();
    Usage usage = new Usage(step.path("workers").asInt(32), own + step.path("others").asInt(), own,
        own - step.path("siblings").asInt(), step.path("waiting").asInt(), step.path("own_waiting").asInt(),
        step.path("scoped").asInt(), step.path("scoped_waiting").asInt(), step.path("parallel").asInt(),
        step.path("is_scoped").asBoolean(), step.path("has_call").asBoolean(), step.path("has_pool").asBoolean());
    int calls = step.path("calls").asInt();
    switch (step.get("op").asText()) {
      case "admit" -> {
        Reserve.Role role = Reserve.Role.valueOf(step.path("role").asText("unknown").toUpperCase(Locale.ROOT));
        return describe(reserve.admit(endpoint, now, usage, role), reserve.waitUntil());
      }
      case "await" -> {
        return describe(reserve.awaitsAgent(now, usage) ? Admission.WAIT : Admission.ALLOW, reserve.waitUntil());
      }
      case "pool_admit" -> {
        return describe(pool.admit(name, now, new Connections(own + calls, usage.endpoint() + calls), usage), pool.waitUntil());
      }
      case "pool_size" -> pool.size = step.get("size").asInt();
      case "pool_answer" -> pool.recordAnswer(name, now, took);
      case "adopt" -> reserve.adopt(learned(step.get("known")));
      case "sent" -> reserve.recordSent(endpoint, now);
      case "answer" -> reserve.recordEnd(endpoint, now, usage, Ending.ANSWER, took);
      case "error" -> reserve.recordEnd(endpoint, now, usage, Ending.ERROR, took);
      default -> throw new IllegalArgumentException("unknown op in " + step);
    }
    return reserve.learned();
  }

  private static String describe(Admission admission, long waitUntil) {
    return switch (admission) {
      case ALLOW -> "allow";
      case REJECT -> "reject";
      case WAIT -> Long.toString(waitUntil / MILLISECOND);
    };
  }

  private static Learned learned(JsonNode values) {
    return new Learned(values.get(0).asLong(), values.get(1).asLong(), values.get(2).asLong());
  }
}
