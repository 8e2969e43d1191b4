// Reads values of unknown types, so that the library depends on no driver or HTTP client.

export function isObject(thing: unknown): thing is object {
  return typeof thing === "object" && thing !== null;
}

/** Returns a property, or undefined if it is absent or its getter throws. */
export function property(thing: unknown, name: PropertyKey): unknown {
  try {
    return isObject(thing) ? Reflect.get(thing, name) : undefined;
  } catch {
    return undefined;
  }
}

export function text(thing: unknown, name: string): string {
  const value = property(thing, name);
  return typeof value === "string" ? value : "";
}

export function hasMethod(thing: unknown, name: PropertyKey): boolean {
  return typeof property(thing, name) === "function";
}

/** Returns an error's `name` and `code`, and the names of its class and superclasses. */
export function namesOf(error: object): string[] {
  const names = [text(error, "name"), text(error, "code")];
  for (let type: unknown = Object.getPrototypeOf(error); isObject(type); type = Object.getPrototypeOf(type)) {
    const constructor = property(type, "constructor");
    if (typeof constructor === "function") names.push(constructor.name);
  }
  return names.filter((name) => name && name !== "Object");
}
