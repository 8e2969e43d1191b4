package breakerd.httpclient5;

import breakerd.internal.http.HttpBalancer;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.List;
import org.apache.hc.client5.http.DnsResolver;

/** Orders another resolver's answers by weight. The client's version decides which of the two methods it calls. */
record OrderedResolver(HttpBalancer balancer, DnsResolver resolver) implements DnsResolver {
  @Override
  public InetAddress[] resolve(String host) throws UnknownHostException {
    InetAddress[] answer = resolver.resolve(host);
    return answer == null ? null : balancer.order(host, List.of(answer)).toArray(InetAddress[]::new);
  }

  @Override
  public List<InetSocketAddress> resolve(String host, int port) throws UnknownHostException {
    return balancer.orderWithPorts(host, resolver.resolve(host, port));
  }

  @Override
  public String resolveCanonicalHostname(String host) throws UnknownHostException {
    return resolver.resolveCanonicalHostname(host);
  }
}
