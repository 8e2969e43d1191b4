// Derives the codes of the error table from the errors of MongoDB's driver and of Mongoose.

import { namesOf, property, text } from "../base/shape";

const SERVER_ERRORS = /^Mongo(Server|BulkWrite|ClientBulkWrite|WriteConcern)?Error$/;
const MISUSES =
  /^(BSON|BSONVersion|Mongo(InvalidArgument|ExpiredSession|Transaction|CursorExhausted|CursorInUse))Error$/;
const MONGOOSE_MISUSES =
  /^(Validation|Validator|Cast|Strict(Mode|Populate)|Object(Expected|Parameter)|Parallel(Save|Validate)|DivergentArray|MissingSchema|MongooseBulkWrite)Error$/;

/** Returns undefined for any other error, and for those of the network and of server selection. */
export function mongoCode(error: object): string | undefined {
  const name = text(error, "name");
  if (SERVER_ERRORS.test(name)) return serverCode(error);
  if (MISUSES.test(name)) return "misuse";
  if (!namesOf(error).includes("MongooseError")) return undefined;
  if (name === "DocumentNotFoundError") return "no_rows";
  if (name === "VersionError") return "conflict";
  return MONGOOSE_MISUSES.test(name) ? "misuse" : undefined;
}

function serverCode(error: object): string | undefined {
  const parts = [first(property(error, "writeErrors")), error, first(property(error, "writeConcernErrors"))];
  const code = parts.map((part) => property(part, "code")).find((each) => typeof each === "number");
  return code === undefined ? undefined : `mongo_${code}`;
}

function first(errors: unknown): unknown {
  return errors instanceof Map ? errors.values().next().value : property(errors, 0);
}
