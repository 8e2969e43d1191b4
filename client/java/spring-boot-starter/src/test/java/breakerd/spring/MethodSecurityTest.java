package breakerd.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import breakerd.BreakerClient;
import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import jakarta.annotation.security.RolesAllowed;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.annotation.Import;
import org.springframework.core.Ordered;
import org.springframework.security.access.AccessDeniedException;
import org.springframework.security.access.annotation.Secured;
import org.springframework.security.access.prepost.PostAuthorize;
import org.springframework.security.access.prepost.PostFilter;
import org.springframework.security.access.prepost.PreAuthorize;
import org.springframework.security.authentication.AuthenticationServiceException;
import org.springframework.security.authentication.TestingAuthenticationToken;
import org.springframework.security.config.annotation.method.configuration.EnableGlobalMethodSecurity;
import org.springframework.security.config.annotation.method.configuration.EnableMethodSecurity;
import org.springframework.security.core.AuthenticationException;
import org.springframework.security.core.context.SecurityContextHolder;

class MethodSecurityTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();

  @EnableMethodSecurity(securedEnabled = true, jsr250Enabled = true)
  static class Current {}

  /** Its advice has the lowest precedence. */
  @SuppressWarnings("deprecation")
  @EnableGlobalMethodSecurity(prePostEnabled = true, securedEnabled = true, jsr250Enabled = true)
  static class Legacy {}

  @Import(Current.class)
  static class SecondProxy implements BeanPostProcessor, Ordered {
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
      ProxyFactory factory = new ProxyFactory();
      factory.setTarget(bean);
      return bean instanceof Accounts ? factory.getProxy() : bean;
    }

    @Override
    public int getOrder() {
      return 0;
    }
  }

  static class Accounts {
    @PreAuthorize("hasRole('ADMIN')")
    @Guarded(service = "bank", fallback = "stored")
    public List<String> preAuthorized() {
      return List.of();
    }

    @Secured("ROLE_ADMIN")
    @Guarded(service = "bank", fallback = "stored")
    public List<String> secured() {
      return List.of();
    }

    @RolesAllowed("ADMIN")
    @Guarded(service = "bank", fallback = "stored")
    public List<String> rolesAllowed() {
      return List.of();
    }

    @PostAuthorize("!returnObject.contains('bob')")
    @Guarded(service = "bank", fallback = "stored")
    public List<String> postAuthorized() {
      throw new IllegalStateException();
    }

    @PostFilter("filterObject == authentication.name")
    @Guarded(service = "bank", fallback = "stored")
    public List<String> filtered() {
      throw new IllegalStateException();
    }

    @Guarded(service = "reports", fallback = "stored")
    public List<String> report(Supplier<List<String>> source) {
      return source.get();
    }

    private List<String> stored() {
      return new ArrayList<>(List.of("ann", "bob"));
    }

    private List<String> stored(Supplier<List<String>> source) {
      return stored();
    }
  }

  private void runAsGuest(Class<?> security, Consumer<Accounts> test) {
    logIn("ROLE_GUEST");
    new ApplicationContextRunner().withConfiguration(AutoConfigurations.of(BreakerAutoConfiguration.class))
        .withUserConfiguration(security).withBean(BreakerClient.class, () -> fake).withBean(Accounts.class)
        .run(context -> test.accept(context.getBean(Accounts.class)));
  }

  private static void logIn(String role) {
    SecurityContextHolder.getContext().setAuthentication(new TestingAuthenticationToken("ann", "", role));
  }

  @AfterEach
  void logOut() {
    SecurityContextHolder.clearContext();
  }

  @ParameterizedTest
  @ValueSource(classes = {Current.class, Legacy.class, SecondProxy.class})
  void deniedCallsThrowAndDoNotCount(Class<?> security) {
    runAsGuest(security, accounts -> {
      List<Supplier<List<String>>> calls = List.of(accounts::preAuthorized, accounts::secured, accounts::rolesAllowed);
      calls.forEach(call -> assertThatThrownBy(call::get).isInstanceOf(AccessDeniedException.class));
      fake.openBreaker("bank");
      calls.forEach(call -> assertThatThrownBy(call::get).isInstanceOf(AccessDeniedException.class));
      assertThat(fake.outcomes("bank")).isEmpty();
      assertThat(fake.rejections("bank")).isZero();
      logIn("ROLE_ADMIN");
      calls.forEach(call -> assertThat(call.get()).containsExactly("ann", "bob"));
    });
  }

  @ParameterizedTest
  @ValueSource(classes = {Current.class, Legacy.class})
  void resultOfFallbackIsChecked(Class<?> security) {
    runAsGuest(security, accounts -> {
      assertThatThrownBy(accounts::postAuthorized).isInstanceOf(AccessDeniedException.class);
      assertThat(accounts.filtered()).containsExactly("ann");
      fake.openBreaker("bank");
      assertThatThrownBy(accounts::postAuthorized).isInstanceOf(AccessDeniedException.class);
      assertThat(accounts.filtered()).containsExactly("ann");
    });
  }

  @Test
  void denialFromFurtherInSkipsTheFallback() {
    runAsGuest(Current.class, accounts -> {
      assertThatThrownBy(() -> accounts.report(accounts::secured)).isInstanceOf(AccessDeniedException.class);
      logOut();
      assertThatThrownBy(() -> accounts.report(accounts::secured)).isInstanceOf(AuthenticationException.class);
      assertThat(fake.outcomes("reports")).containsExactly(Outcome.IGNORED, Outcome.IGNORED);
    });
    assertThat(Outcome.ofException(new IllegalStateException(new AccessDeniedException("")))).isEqualTo(Outcome.IGNORED);
    assertThat(Outcome.ofException(new AuthenticationServiceException("no directory")).result()).isEqualTo(Result.FAILURE);
  }
}
