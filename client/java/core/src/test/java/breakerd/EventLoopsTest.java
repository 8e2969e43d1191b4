package breakerd;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.netty.channel.MultiThreadIoEventLoopGroup;
import io.netty.channel.nio.NioIoHandler;
import io.netty.util.concurrent.DefaultEventExecutorGroup;
import io.netty.util.concurrent.DefaultThreadFactory;
import io.netty.util.concurrent.EventExecutorGroup;
import io.vertx.core.Vertx;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import kotlinx.coroutines.Dispatchers;
import kotlinx.coroutines.ExecutorsKt;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Libraries that use one class of thread for event loops and for blocking work. */
@Tag("system")
class EventLoopsTest {
  private static boolean isLoop(Executor executor) throws Exception {
    return CompletableFuture.supplyAsync(EventLoops::isCurrentThread, executor).get();
  }

  @Test
  void kotlinMayBlockOnlyInItsIoDispatcher() throws Exception {
    assertTrue(isLoop(ExecutorsKt.asExecutor(Dispatchers.getDefault())));
    assertFalse(isLoop(ExecutorsKt.asExecutor(Dispatchers.getIO())));
  }

  @Test
  void vertxMayBlockOnlyInItsWorkers() throws Exception {
    Vertx vertx = Vertx.vertx();
    try {
      assertTrue(isLoop(task -> vertx.runOnContext(none -> task.run())));
      assertFalse(isLoop(task -> vertx.executeBlocking(Executors.callable(task))));
    } finally {
      vertx.close();
    }
  }

  @Test
  void nettyMayBlockOnlyOutsideItsEventLoops() throws Exception {
    EventExecutorGroup loops = new MultiThreadIoEventLoopGroup(1, NioIoHandler.newFactory());
    EventExecutorGroup handlers = new DefaultEventExecutorGroup(1);
    try {
      assertTrue(isLoop(loops));
      assertFalse(isLoop(handlers));
      assertFalse(isLoop(task -> new DefaultThreadFactory("jobs").newThread(task).start()));
    } finally {
      loops.shutdownGracefully();
      handlers.shutdownGracefully();
    }
  }
}
