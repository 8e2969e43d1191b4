package balance

import (
	"maps"
	"time"

	"example.com/breakerd/internal/choose"
)

const (
	testInterval      = time.Minute // Of one address.
	callsBetweenTests = 10          // A rare caller must not lose most of its calls to tests.
)

// AddressTests limits the tests of one name's addresses.
type AddressTests struct {
	calls    int // Since the latest test.
	testedAt map[string]time.Duration
}

// Take counts a call, and returns the address that it should test, if any.
func (t *AddressTests) Take(offered []string, isDue map[string]bool, at time.Duration) string {
	if t.calls++; t.calls <= callsBetweenTests || len(isDue) == 0 {
		return ""
	}
	maps.DeleteFunc(t.testedAt, func(_ string, tested time.Duration) bool { return at-tested >= testInterval })
	for _, address := range offered {
		if _, isTested := t.testedAt[address]; !isTested && isDue[choose.InstanceName(address)] {
			if t.testedAt == nil {
				t.testedAt = map[string]time.Duration{}
			}
			t.calls, t.testedAt[address] = 0, at
			return address
		}
	}
	return ""
}
