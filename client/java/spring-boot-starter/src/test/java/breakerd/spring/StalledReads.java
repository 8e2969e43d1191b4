package breakerd.spring;

import breakerd.internal.base.Threads;
import breakerd.testing.Conditions;
import breakerd.testing.VirtualClock;
import java.io.FilterInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.SocketTimeoutException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.FutureTask;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.http.HttpRequest;
import org.springframework.http.client.ClientHttpRequestExecution;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.ClientHttpRequestInterceptor;
import org.springframework.http.client.ClientHttpResponse;
import org.springframework.http.client.InterceptingClientHttpRequestFactory;

/**
 * Runs an action at the read in which a body stalls. It stands in for a client's read timeout, whose real timer would also
 * limit the wait for the headers and for earlier data. It belongs between the guard and the client.
 *
 * @param bytes how many bytes the server sends before it stalls
 */
record StalledReads(int bytes, Stall stall) implements ClientHttpRequestInterceptor {
  private static final Duration SILENCE = Duration.ofSeconds(2);

  interface Stall {
    void begin(InputStream body) throws IOException;
  }

  /** Closes a body from another thread during this thread's next read, as Spring's timer does with the JDK's client. */
  static void closeDuringRead(InputStream body) {
    VirtualClock.advance(SILENCE);
    Thread reader = Thread.currentThread();
    Threads.daemon("timer", new FutureTask<>(() -> {
      try (body) {
        Conditions.await(() -> reader.getState() == Thread.State.WAITING);
      }
      return null;
    })).start();
  }

  /** Fails as a read from a socket does. It closes the body, because Spring would otherwise wait for the rest. */
  static void timeOut(InputStream body) throws IOException {
    body.close();
    VirtualClock.advance(SILENCE);
    throw new SocketTimeoutException("Read timed out");
  }

  ClientHttpRequestFactory around(ClientHttpRequestFactory client) {
    return new InterceptingClientHttpRequestFactory(client, List.of(this));
  }

  @Override
  public ClientHttpResponse intercept(HttpRequest request, byte[] sent, ClientHttpRequestExecution next) throws IOException {
    ClientHttpResponse response = next.execute(request, sent);
    InputStream body = new Body(response.getBody(), this);
    ProxyFactory proxy = new ProxyFactory(response);
    proxy.addAdvice((MethodInterceptor) call -> call.getMethod().getName().equals("getBody") ? body : call.proceed());
    return (ClientHttpResponse) proxy.getProxy();
  }

  private static final class Body extends FilterInputStream {
    private final Stall stall;
    private int remaining;

    Body(InputStream source, StalledReads settings) {
      super(source);
      stall = settings.stall();
      remaining = settings.bytes();
    }

    @Override
    public int read() throws IOException {
      if (remaining-- == 0) {
        stall.begin(in);
      }
      return in.read();
    }

    @Override
    public int read(byte[] buffer, int offset, int length) throws IOException {
      int next = read();
      buffer[offset] = (byte) next;
      return next < 0 ? -1 : 1;
    }
  }
}
