// The lines that have not been sent yet.

import type { Report, Tally } from "./tally";

export interface Batch {
  readonly tallies: Tally[];
  readonly reports: Report[];
  /** For each service, how many reports precede its latest success. */
  readonly lastSuccesses: Map<string, number>;
  /** Whether it was collected without an agent. */
  isBacklog: boolean;
  /** They precede the reports. */
  holds: string;
  /** The lines about instances and second attempts, which also precede the reports. */
  choices: string[];
  /** They follow the reports, and include releases. */
  questions: string;
  began: number;
}

export function emptyBatch(): Batch {
  return {
    tallies: [],
    reports: [],
    lastSuccesses: new Map(),
    isBacklog: false,
    holds: "",
    choices: [],
    questions: "",
    began: Infinity,
  };
}
