// The requests that the agent has not answered yet, and their deadline.

import { type Fields, parseTerms } from "../base/protocol";
import { clearInterval, setInterval } from "../base/timers";
import { CANCELLED } from "../outcome/outcome";
import type { Tally } from "./tally";

const QUESTIONS_MAX = 65_536;
/** The deadline is measured in turns of a timer, so that a blocked event loop does not count as the agent's silence. */
const SILENT_TURNS = 10;

interface Question {
  readonly line: string;
  readonly tally: Tally | undefined;
  /** Undefined once the caller has stopped waiting. */
  resolve: ((answer: Fields) => void) | undefined;
}

export class Questions {
  silentTurns = 0;
  /** In order. The first `answered` of them are done. */
  private asked: Question[] = [];
  private answered = 0;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly deadlineMs: number,
    private readonly onSilence: () => void,
  ) {}

  get isFull(): boolean {
    return this.asked.length - this.answered >= QUESTIONS_MAX;
  }

  /** Returns the answer, which is empty if there is none. */
  add(line: string, tally: Tally | undefined): Promise<Fields> {
    if (!this.timer) this.silentTurns = 0;
    // This timer keeps the process alive, because a call is waiting.
    this.timer ??= setInterval(() => {
      if (++this.silentTurns < SILENT_TURNS) return;
      this.onSilence();
      this.giveUp();
    }, this.deadlineMs / SILENT_TURNS);
    return new Promise((resolve) => this.asked.push({ line, tally, resolve }));
  }

  answer(line: Fields): void {
    const question = this.asked[this.answered++];
    if (question?.resolve) question.resolve(line);
    else if (line[0] === "granted") question?.tally?.report(parseTerms(line), CANCELLED, 0);
    if (2 * this.answered >= this.asked.length) [this.asked, this.answered] = [this.asked.slice(this.answered), 0];
    if (this.asked.length === 0) this.giveUp();
  }

  giveUp(): void {
    for (const question of this.asked) {
      question.resolve?.([]);
      question.resolve = undefined;
    }
    clearInterval(this.timer);
    this.timer = undefined;
  }

  /** Keeps the questions whose callers still wait, and returns their lines for a new connection. */
  restart(): string {
    this.asked = this.asked.slice(this.answered).filter(({ resolve }) => resolve);
    this.answered = this.silentTurns = 0;
    return this.asked.map(({ line }) => line).join("");
  }
}
