package breakerd.internal.call;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.File;
import java.io.IOException;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** The habits of streams, by the scenarios that all libraries share. */
class StreamHabitsTest {
  private static final long MILLISECOND = 1_000_000;

  private final StreamHabits habits = new StreamHabits(0);
  private long now;

  static Iterable<JsonNode> scenarios() throws IOException {
    return new ObjectMapper().readTree(new File("../../../tests/data/stream_habits.json")).required("scenarios");
  }

  @ParameterizedTest(name = "{index}")
  @MethodSource("scenarios")
  void habitsFollowTheScenarios(JsonNode scenario) {
    for (JsonNode step : scenario.required("steps")) {
      now = step.has("at_s") ? step.get("at_s").asLong() * 1000 * MILLISECOND : now;
      for (int count = 0; count < step.path("times").asInt(1); count++) {
        step.fieldNames().forEachRemaining(key -> apply(key, step.get(key)));
      }
      step.fieldNames().forEachRemaining(key -> check(key, step.get(key), scenario.get("name") + ": " + step));
    }
  }

  private void apply(String key, JsonNode value) {
    switch (key.equals("end") ? value.asText() : key) {
      case "first_data" -> habits.noteFirstData(now, value.asLong() * MILLISECOND);
      case "quiet" -> habits.noteQuiet(value.asLong() * MILLISECOND);
      case "pause" -> habits.notePause(value.asLong() * MILLISECOND);
      case "finished" -> habits.noteFinished();
      case "interrupted" -> habits.noteInterrupted();
      default -> {}
    }
  }

  private void check(String key, JsonNode expected, String label) {
    switch (key) {
      case "is_prompt" -> assertEquals(expected.asBoolean(), habits.isPrompt(now), label);
      case "ends_by_itself" -> assertEquals(expected.asBoolean(), habits.endsByItself(now), label);
      case "patience_ms" -> assertEquals(expected.asDouble(), (double) habits.patienceNanos() / MILLISECOND, 1, label);
      case "silence_ms" -> assertEquals(expected.asDouble(), (double) habits.longSilenceNanos() / MILLISECOND, 1, label);
      default -> {}
    }
  }
}
