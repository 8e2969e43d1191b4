// The names under which others call this process. Each connection is told of them once.

import { isValidName } from "../base/name";

const NAMES_MAX = 64;

export class ServedNames {
  private readonly names = new Set<string>();
  private unsent: string[] = [];

  /** Returns whether the name is new and has been kept. */
  add(name: string): boolean {
    if (this.names.has(name) || this.names.size >= NAMES_MAX || !isValidName(name)) return false;
    this.names.add(name);
    this.unsent.push(name);
    return true;
  }

  takeLines(): string {
    return this.unsent.splice(0).reduce((lines, name) => `${lines}serves\t${name}\n`, "");
  }

  restart(): void {
    this.unsent = [...this.names];
  }
}
