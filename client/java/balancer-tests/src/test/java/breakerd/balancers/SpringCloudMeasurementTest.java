package breakerd.balancers;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** How many calls reach a sick instance. That depends on how soon the agent answers, and on its clock. */
@Tag("measurement")
class SpringCloudMeasurementTest extends SpringCloudShops {
  @ParameterizedTest
  @ValueSource(strings = {"rest-dead", "rest-failing", "web-dead", "web-failing", "feign-dead", "feign-failing"})
  void sickInstanceIsAvoided(String service) {
    sick.status = service.endsWith("dead") ? DEAD : 503;
    assertAvoidsSick(service);
  }

  @Test
  void instanceThatTheInterceptorRejectsIsAvoided() throws Exception {
    sick.status = 204;
    host.forceOpen(sick.address);
    assertAvoidsSick("guarded");
  }

  private void assertAvoidsSick(String service) {
    int lost = failures(200, caller(weighted, service));
    assertTrue(lost <= 40, service + ": " + lost + " of 200");
    assertEquals(200 - lost, healthy.calls.get());
  }

  @Test
  void sickInstanceLosesItsLargeShare() {
    sick.status = 503;
    int lost = failures(300, caller(uneven, "rest-heavy"));
    assertTrue(lost <= 100, lost + " of 300");
  }
}
