"""The rule of a service's own pool. `client/src/reserve/service_pool.rs` is the reference, and explains the fields."""

from dataclasses import dataclass

from .reserve import ALLOW, PROMPT_FOR, SILENCE_MAX, Reserve, Usage


@dataclass(slots=True)
class PooledName:
    """What the pool knows about one name."""

    answered_at: int | None = None
    waits_since: int | None = None
    overtaken_at: int | None = None


@dataclass(slots=True)
class ServicePool:
    """What it knows about all of them."""

    size: int = 0
    answered_at: tuple[int | None, int | None] = (None, None)

    def admit(self, name: PooledName, now: int, held: tuple[int, int], usage: Usage, reserve: Reserve) -> int:
        """Decides a call. `held` has the other calls in flight: to the service, and to the name."""
        connections = Usage(self.size, *held, 0)
        if connections.own == 0 or connections.with_more(1).has_room():
            name.waits_since = name.overtaken_at = None
        sibling = self._sibling_answered_at(name)
        if sibling is None or now >= sibling + PROMPT_FOR or connections.has_room():
            return ALLOW
        name.waits_since = since = name.waits_since or now
        if sibling >= since + reserve.slow():
            name.overtaken_at = name.overtaken_at or sibling
        patience, deadline = reserve.patience(), max(since, sibling) + SILENCE_MAX
        if now < since + reserve.wait(now):
            return since + reserve.wait(now)
        if now >= deadline:
            return ALLOW
        is_stuck = name.overtaken_at is not None and sibling >= name.overtaken_at + patience and now < sibling + patience
        has_worker = usage.has_call or usage.with_more(usage.own_waiting).has_room()
        return reserve.reject(now) if is_stuck or not has_worker else deadline

    def record_answer(self, name: PooledName, now: int, took: int, reserve: Reserve) -> None:
        """Records a success or an ignored answer."""
        if took <= reserve.slow():
            self.answered_at = (now, self._sibling_answered_at(name))
            name.answered_at, name.overtaken_at = now, None
            name.waits_since = name.waits_since and reserve.after_answer(name.waits_since, now, took, self.size)

    def _sibling_answered_at(self, name: PooledName) -> int | None:
        return self.answered_at[self.answered_at[0] == name.answered_at]
