// Gives the package the file names that earlier instructions use. It needs no shell, so that it also runs on Windows.

import { existsSync, linkSync, rmSync, symlinkSync } from "node:fs";

const EARLIER_VERSIONS = ["0.1.0", "0.2.0", "0.2.1", "0.2.2", "0.2.3", "0.2.4"];

// Windows allows symbolic links only with a privilege.
const link = process.platform === "win32" ? linkSync : symlinkSync;
const current = `breakerd-${process.env.npm_package_version}.tgz`;
if (existsSync(current)) {
  for (const version of EARLIER_VERSIONS) {
    rmSync(`breakerd-${version}.tgz`, { force: true });
    link(current, `breakerd-${version}.tgz`);
  }
}
