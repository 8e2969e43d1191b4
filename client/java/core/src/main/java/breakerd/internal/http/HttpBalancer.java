package breakerd.internal.http;

import static breakerd.internal.http.CoreAccess.core;

import breakerd.Service;
import java.lang.System.Logger.Level;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.Pattern;

/** The host names and connections of the adapters with {@code balance}. */
public final class HttpBalancer {
  /** The connect timeout of a test. An avoided address may well be silent, and the clients try one at a time. */
  public static final int TEST_CONNECT_MILLIS = 1_000;

  /** A client may pass an IP address to its resolver. */
  private static final Pattern LITERAL = Pattern.compile("[\\d.]+|.*:.*");

  /** Far more names than an HTTP client keeps connections to. The one that was used longest ago is forgotten. */
  private static final int UPSTREAMS_MAX = 1_024;

  private static final HttpBalancer OF_PROCESS = new HttpBalancer();

  private final AtomicBoolean hasWarnedOfProxy = new AtomicBoolean();
  private final Map<String, Upstream> upstreams = new LinkedHashMap<>(16, 0.75f, true);
  private final Map<Object, KeptConnection> connections = new WeakHashMap<>();

  private HttpBalancer() {}

  /** Returns the only one. Copies of a client share their pool, and a program may guard a new copy for each call. */
  public static HttpBalancer ofProcess() {
    return OF_PROCESS;
  }

  /** Makes the call a test if one is due. The client must then open a new connection, whose lookup begins the test. */
  public boolean reserveTest(HttpCall call) {
    if (call.mayTest && call.test == null && core().balancer(call.targetService()).feed.asksForTest()) {
      Upstream upstream = upstream(call.target);
      List<String> instances = upstream.instances;
      call.test = instances.size() < 2 ? null : core().reserveTest(call.targetService(), instances, upstream.mayTestSuspects());
    }
    return call.isTesting();
  }

  /** Like {@link #orderWithPorts}, for a resolver that does not know the port. */
  public List<InetAddress> order(String host, List<InetAddress> answer) {
    HttpCall call = HttpCall.current();
    if (call == null) {
      return answer;
    }
    List<InetSocketAddress> withPorts = answer.stream().map(each -> new InetSocketAddress(each, call.target.port())).toList();
    return orderWithPorts(host, withPorts).stream().map(InetSocketAddress::getAddress).toList();
  }

  /**
   * Orders a resolver's answer for this thread's call by weight, and reports it. The family that has connected comes first, or
   * each new connection would wait for a broken one again. The answer for any other host, such as a proxy, stays as it is.
   */
  public List<InetSocketAddress> orderWithPorts(String host, List<InetSocketAddress> answer) {
    HttpCall call = HttpCall.current();
    if (call == null || !host.equalsIgnoreCase(call.target.host()) || answer.isEmpty()
        || answer.stream().anyMatch(InetSocketAddress::isUnresolved)) {
      return answer;
    }
    Upstream upstream = upstream(call.target);
    Class<?> family = answer.stream().map(HttpBalancer::familyOf).filter(each -> each == upstream.family).findFirst()
        .orElse(familyOf(answer.get(0)));
    Map<String, InetSocketAddress> byName = new LinkedHashMap<>();
    answer.stream().filter(each -> familyOf(each) == family).forEach(each -> byName.put(InstanceNames.of(each), each));
    List<String> instances = List.copyOf(byName.keySet());
    upstream.instances = instances;
    Service service = call.targetService();
    if (!LITERAL.matcher(host).matches()) {
      core().balancer(service).lookups.report(nameOf(call.target), instances, System.nanoTime());
    }
    List<InetSocketAddress> ordered = new ArrayList<>(answer);
    if (family != familyOf(answer.get(0))) {
      ordered.sort(Comparator.comparing(each -> familyOf(each) != family));
    }
    if (instances.size() < 2) {
      return ordered;
    }
    call.dialled = withTest(call, core().order(service, instances));
    Iterator<String> next = call.dialled.iterator();
    ordered.replaceAll(each -> familyOf(each) == family && next.hasNext() ? byName.get(next.next()) : each);
    return ordered;
  }

  /** Logs that a request is only guarded. */
  public void noteProxy() {
    if (!hasWarnedOfProxy.getAndSet(true)) {
      System.getLogger("breakerd").log(Level.WARNING, "breakerd does not balance requests through a proxy, and only guards them");
    }
  }

  /**
   * Returns a request's use of a direct connection.
   *
   * @param key stands for the connection, and is reachable for as long as that is open
   */
  public HttpExchange exchange(HttpCall call, Object key, InetSocketAddress remote, boolean isMultiplexed) {
    Upstream upstream = upstream(call.target);
    boolean isTest = call.isTesting();
    call.endTest();
    upstream.noteRequest(isTest);
    KeptConnection connection;
    boolean isNew;
    synchronized (this) {
      connection = connections.get(key);
      isNew = connection == null;
      if (isNew) {
        upstream.family = familyOf(remote);
        connection = new KeptConnection(upstream, InstanceNames.of(remote), isTest, System.nanoTime());
        connections.put(key, connection);
      }
    }
    HttpExchange exchange = new HttpExchange(call, upstream.instances, connection, isMultiplexed);
    // A new connection gets its first call, so that a recovery is noticed.
    if (!isNew) {
      exchange.reuse();
    }
    return exchange;
  }

  /** Begins the call's test, if it has or can get one, and moves that address to the front. */
  private List<String> withTest(HttpCall call, List<String> ordered) {
    boolean begins = call.mayTest && reserveTest(call);
    call.mayTest = false;
    if (!begins) {
      return ordered;
    }
    call.test.begin();
    return ordered.stream().sorted(Comparator.comparing(each -> !each.equals(call.test.pick.entry()))).toList();
  }

  private synchronized Upstream upstream(HttpTarget target) {
    Upstream upstream = upstreams.computeIfAbsent(nameOf(target), name -> new Upstream(System.nanoTime()));
    if (upstreams.size() > UPSTREAMS_MAX) {
      upstreams.remove(upstreams.keySet().iterator().next());
    }
    return upstream;
  }

  private static String nameOf(HttpTarget target) {
    return target.host() + ":" + target.port();
  }

  private static Class<?> familyOf(InetSocketAddress address) {
    return address.getAddress().getClass();
  }
}
