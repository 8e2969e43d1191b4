package breakerd;

import breakerd.internal.choose.Balancer;
import breakerd.internal.choose.ReservedTest;
import breakerd.internal.http.CoreAccess;
import java.util.List;
import java.util.OptionalDouble;

/** The package-private members that the HTTP adapters' shared code may use. */
final class HttpAccess extends CoreAccess {
  @Override
  public Permit innermost() {
    return EnclosingGuards.innermost();
  }

  @Override
  public Permit enter(Permit permit) {
    return EnclosingGuards.enter(permit);
  }

  @Override
  public boolean covers(Permit guard, String host, Service service) {
    return guard.coversRequestTo(host, service.agent);
  }

  @Override
  public Permit coveredBy(Permit guard, Service service) {
    return new Permit(service, guard, guard.observer);
  }

  @Override
  public String serviceName(Permit permit) {
    return permit.serviceName();
  }

  @Override
  public void awaitConnection(Permit permit) {
    permit.setStage(Grant.QUEUED);
  }

  @Override
  public void awaitService(Permit permit) {
    permit.setStage(Grant.SENT);
  }

  @Override
  public void endWait(Permit permit) {
    permit.setStage(Grant.NO_STAGE);
  }

  @Override
  public void noteHeard(Permit permit) {
    permit.noteHeard();
  }

  @Override
  public OpenStream openStream(Permit permit) {
    return permit.openStream(true);
  }

  @Override
  public void beginRead(OpenStream stream) {
    stream.beginRead();
  }

  @Override
  public void endRead(OpenStream stream) {
    stream.endRead();
  }

  @Override
  public void noteDeadConnection(Permit permit) {
    permit.noteDeadConnection();
  }

  @Override
  public boolean excuses(Permit permit, Outcome outcome) {
    return permit.excuses(outcome);
  }

  @Override
  public Outcome withoutCallersPart(Permit permit, Outcome outcome) {
    return permit.withoutCallersPart(outcome);
  }

  @Override
  public Route.Attempt begin(Route route, List<String> instances, String instance, long began) {
    return route.begin(instances, instance, began);
  }

  @Override
  public List<String> order(Service service, List<String> instances) {
    return new Weighing(service, instances).order();
  }

  @Override
  public Balancer balancer(Service service) {
    return service.agent.balancer(service);
  }

  @Override
  public ReservedTest reserveTest(Service service, List<String> instances, boolean includesSuspects) {
    return new Weighing(service, instances).reserveTest(includesSuspects);
  }

  @Override
  public OptionalDouble outlierWeight(Service service, List<String> instances, String instance) {
    return new Weighing(service, instances).outlierWeight(instance);
  }
}
