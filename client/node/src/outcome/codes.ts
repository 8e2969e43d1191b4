// Looks up codes and types in the error table that all libraries share.

import { text } from "../base/shape";
import { RULES, TYPES } from "./error-table";
import { ABANDONED, CALLERS_ACT, type Outcome, TIMEOUT } from "./outcome";

const WITHOUT_KIND: Partial<Record<Outcome["result"], Outcome>> = {
  timeout: TIMEOUT,
  abandoned: ABANDONED,
  cancelled: CALLERS_ACT,
};
const rules = new Map(RULES.flatMap((rule) => rule.codes.map((code: string) => [code, rule] as const)));
const types = new Map(TYPES.flatMap(({ code, types }) => types.map((type: string) => [type, code] as const)));

/** Returns the outcome of a code such as `sql_23505`, if the table has a rule for it or for its group. */
export function outcomeOfCode(code: string, group = code): Outcome | undefined {
  const rule = rules.get(code) ?? rules.get(group);
  if (!rule) return undefined;
  const plain = rule.kind ? undefined : WITHOUT_KIND[rule.result];
  return plain ?? { result: rule.result, kind: rule.kind || code, classes: rule.aliases };
}

/** Classifies an error by its `name` or its code. Prisma, Next.js and BullMQ keep some codes in other fields. */
export function outcomeOfType(error: object): Outcome | undefined {
  const [digest = ""] = text(error, "digest").split(";", 1);
  const ofBullMq = /^bullmq:\w+$/.exec(text(error, "message")) ?? [];
  const tags = [text(error, "code"), text(error, "errorCode"), digest, ...ofBullMq, text(error, "name")];
  const [code] = tags.flatMap((tag) => types.get(tag) ?? []);
  return code ? outcomeOfCode(code) : undefined;
}
