package breakerd.internal.choose;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.File;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.function.IntSupplier;
import org.junit.jupiter.api.Test;

/** The rules of choosing, and the instances that they apply to. */
class PickerTest {
  private static final long SECOND = 1_000_000_000;

  private final Picker picker = new Picker();

  /** The first instance has calls in flight. */
  private record Weighed(int calls, double... weights) implements Picker.Candidates {
    @Override
    public int size() {
      return weights.length;
    }

    @Override
    public Weight weight(int index) {
      return new Weight(weights[index], weights[index] < 0.5, false);
    }

    @Override
    public int inFlight(int index) {
      return index == 0 ? calls : 0;
    }
  }

  private static void assertShares(IntSupplier pick, double... expected) {
    double[] shares = new double[expected.length];
    for (int made = 0; made < 40_000; made++) {
      shares[pick.getAsInt()] += 1.0 / 40_000;
    }
    assertArrayEquals(expected, shares, 0.02);
  }

  @Test
  void sharesFollowWeightsLoadAndSpread() {
    assertShares(() -> picker.any(new Weighed(0, 1, 0, 1, 1, 1), false), 0.25, 0, 0.25, 0.25, 0.25);
    assertShares(() -> picker.any(new Weighed(1, 1, 1, 1), false), 0, 0.5, 0.5);
    assertShares(() -> picker.any(new Weighed(0, 0.2, 1), false), 0.1, 0.9);
    assertShares(() -> picker.any(new Weighed(0, 0.001, 0.003), false), 0.25, 0.75);
    assertShares(() -> picker.any(new Weighed(1, 0.01, 0, 1), true), 0.5, 0, 0.5);
    assertEquals(Picker.NONE, picker.any(new Weighed(0, 0, 0), true));
  }

  @Test
  void anOrderedListLeavesOnlyFailingEntries() {
    assertShares(() -> Picker.inOrder(new Weighed(9, 0.5, 1)), 1, 0);
    assertShares(() -> Picker.inOrder(new Weighed(0, 0.1, 0, 1)), 0.1, 0, 0.9);
    assertShares(() -> Picker.inOrder(new Weighed(1, 0.1, 1)), 0, 1);
    assertShares(() -> Picker.inOrder(new Weighed(0, 0, 0.001, 0.001)), 0, 1, 0);
  }

  @Test
  void namesMatchTheSharedTable() throws IOException {
    for (JsonNode row : new ObjectMapper().readTree(new File("../../../tests/data/instance_names.json")).get("cases")) {
      assertEquals(row.get("name").asText(), new InstanceTable("pay", 0).find(List.of(), row.get("given").asText(), 0).name);
    }
    assertEquals("a" + "😀".repeat(31), Instance.nameOf("a" + "😀".repeat(40)));
  }

  @Test
  void theEntriesOfAListGetDistinctNames() throws IOException {
    for (JsonNode row : new ObjectMapper().readTree(new File("../../../tests/data/instance_names.json")).get("lists")) {
      InstanceTable table = new InstanceTable("pay", 0);
      List<String> entries = new ArrayList<>();
      row.get("given").forEach(entry -> entries.add(entry.asText()));
      for (int index = 0; index < entries.size(); index++) {
        assertEquals(row.get("names").get(index).asText(), table.at(entries, index, 0).name);
        assertSame(table.at(entries, index, 0), table.find(entries, entries.get(index), 0));
      }
    }
  }

  @Test
  void theTableIsBoundedAndForgetsIdleInstances() {
    InstanceTable table = new InstanceTable("pay", 0);
    Instance busy = table.of("http://busy", 0);
    busy.begin(0);
    for (int number = 0; number < InstanceTable.INSTANCES_MAX; number++) {
      table.of("pod" + number, 0);
    }
    assertNotSame(table.of("new", 0), table.of("new", 0));
    assertSame(table.of("new", 120 * SECOND), table.of("new", 120 * SECOND));
    assertSame(busy, table.of("busy", 120 * SECOND));
  }

  @Test
  void failingInstancesGetOneTrialInFiveSeconds() {
    Instance instance = new Instance("pay", "a");
    for (int failures = 0; failures < 5; failures++) {
      assertFalse(instance.isFailing(0));
      instance.record(true, 0);
    }
    assertTrue(instance.isFailing(4 * SECOND));
    assertFalse(instance.isFailing(5 * SECOND));
    instance.begin(5 * SECOND);
    assertTrue(instance.isFailing(5 * SECOND));
    instance.record(false, 5 * SECOND);
    assertFalse(instance.isFailing(5 * SECOND));
  }
}
