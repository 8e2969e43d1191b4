package breakerd.balancers;

import static breakerd.testing.Conditions.DEADLINE;
import static org.awaitility.Awaitility.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.RejectedException;
import breakerd.grpc.GrpcBreaker;
import breakerd.testing.StoppedClock;
import io.grpc.Channel;
import io.grpc.ClientInterceptors;
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.Status;
import io.grpc.Status.Code;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** The policy {@code breakerd}, counted at two replicas. */
@Tag("system")
class GrpcPolicyTest extends GrpcReplicas {
  @ParameterizedTest
  @EnumSource(names = {"UNARY", "SERVER_STREAMING"})
  void frozenReplicaIsAvoided(MethodType type) {
    assertTrue(callsAtSick(100, () -> call(guarded, type, PATIENT_MILLIS)) > 0);
    sick.freeze();
    host.awaitAvoidance(() -> call(guarded, type, 300).isOk());
  }

  @Test
  @StoppedClock
  void retryReachesTheOtherReplica() {
    sick.answer = response -> response.onError(Status.UNAVAILABLE.asException());
    host.awaitAvoidance(() -> callsAtSick(1, this::succeed) == 0);
  }

  @Test
  void unguardedCallsTakeTurns() {
    sick.answer = response -> response.onError(Status.INTERNAL.asException());
    assertEquals(50, callsAtSick(100, () -> call(plain, MethodType.UNARY, PATIENT_MILLIS)), 1);
  }

  @Test
  void overridesTakeReplicasOut() throws Exception {
    host.forceOpen(sick.endpoint());
    assertEquals(0, callsAtSick(30, this::succeed));
    host.forceOpen(healthy.endpoint());
    Status status = await().atMost(DEADLINE)
        .until(() -> call(guarded, MethodType.UNARY, PATIENT_MILLIS), ending -> !ending.isOk());
    assertEquals(Code.UNAVAILABLE, status.getCode());
    assertInstanceOf(RejectedException.class, status.getCause());
  }

  @Test
  void policysTimeoutEndsAUnaryCall() {
    healthy.freeze();
    sick.freeze();
    Channel impatient = ClientInterceptors.intercept(plain, new GrpcBreaker(host.client, (channel, method) -> "impatient"));
    assertEquals(Code.DEADLINE_EXCEEDED, call(impatient, MethodType.UNARY, TimeUnit.HOURS.toMillis(1)).getCode());
  }
}
