//go:build !linux

package breakerd

const adviceWithoutAgent = "the agent needs Linux"

// standardDirectories returns none, because no agent runs here.
func standardDirectories() []string {
	return nil
}
