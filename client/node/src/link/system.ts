// What differs between operating systems.

import { lstatSync } from "node:fs";
import { isAbsolute, join } from "node:path";

const IS_LINUX = process.platform === "linux";

/** Follows the reason why no agent was reached. */
export const ADVICE = IS_LINUX ? "start breakerd, or set BREAKERD_SOCKET" : "the agent needs Linux";

/** Why the standard paths are not worth trying. */
export const SYSTEM_PROBLEM = IS_LINUX ? undefined : `this system is ${process.platform}; ${ADVICE}`;

/** Where an agent's socket may be on Linux, in order. */
export function standardPaths(): string[] {
  const { XDG_RUNTIME_DIR: runtime = "", TMPDIR: temporary = "" } = process.env;
  const shared = join(isAbsolute(temporary) ? temporary : "/tmp", `breakerd-${process.geteuid?.() ?? ""}`);
  const directories = ["/run/breakerd", isAbsolute(runtime) && join(runtime, "breakerd"), isPrivate(shared) && shared];
  return directories.flatMap((directory) => (directory ? [join(directory, "agent.sock")] : []));
}

/** Whether only this user can enter a directory. Another user's agent could reject every call. */
function isPrivate(directory: string): boolean {
  try {
    const found = lstatSync(directory);
    return found.isDirectory() && (found.mode & 0o077) === 0 && found.uid === process.geteuid?.();
  } catch {
    return false;
  }
}
