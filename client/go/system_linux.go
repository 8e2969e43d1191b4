package breakerd

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

const adviceWithoutAgent = "start breakerd, or set BREAKERD_SOCKET"

// standardDirectories returns where an agent's socket may be, in order.
func standardDirectories() []string {
	directories := []string{"/run/breakerd"}
	if own := os.Getenv("XDG_RUNTIME_DIR"); filepath.IsAbs(own) {
		directories = append(directories, filepath.Join(own, "breakerd"))
	}
	if temporary := filepath.Join(os.TempDir(), fmt.Sprint("breakerd-", os.Geteuid())); isPrivate(temporary) {
		directories = append(directories, temporary)
	}
	return directories
}

// isPrivate returns whether only this user can enter a directory. Another user's agent could reject every call.
func isPrivate(directory string) bool {
	info, err := os.Lstat(directory)
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && info.IsDir() && info.Mode().Perm()&0o077 == 0 && int(stat.Uid) == os.Geteuid()
}
