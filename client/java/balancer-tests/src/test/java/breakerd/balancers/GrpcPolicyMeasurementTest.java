package breakerd.balancers;

import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.MethodDescriptor.MethodType;
import io.grpc.Status;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** How many calls reach a sick instance. That depends on how soon the agent answers, and on its clock. */
@Tag("measurement")
class GrpcPolicyMeasurementTest extends GrpcReplicas {
  @ParameterizedTest
  @EnumSource(names = {"UNARY", "SERVER_STREAMING"})
  void frozenReplicaIsAvoided(MethodType type) {
    assertTrue(callsAtSick(100, () -> call(guarded, type, PATIENT_MILLIS)) > 0);
    sick.freeze();
    int lost = callsAtSick(200, () -> call(guarded, type, 300));
    assertTrue(lost <= 20, lost + " of 200");
  }

  @Test
  void retryReachesTheOtherReplica() {
    sick.answer = response -> response.onError(Status.UNAVAILABLE.asException());
    int lost = callsAtSick(200, () -> {
      succeed();
      host.client.flush();
    });
    assertTrue(lost <= 40, lost + " of 200");
  }
}
