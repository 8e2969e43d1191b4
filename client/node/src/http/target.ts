// Finds the URL and the service of a request.

import type { ClientRequest, ClientRequestArgs } from "node:http";

import type { Log } from "../base/log";

/** Returns a function that names the service of a URL, by the option `name` or else by its host. */
export function serviceNamer(log: Log, options: { readonly name?: (url: URL) => string }): (url: URL) => string {
  const isName = (value: unknown): value is string => typeof value === "string";
  return (url) => {
    const host = url.host || "localhost";
    return log.checked("name", host, () => options.name?.(url), isName) ?? host;
  };
}

/** Whether a request is addressed to a proxy, and has the whole URL as its path. */
export function isForProxy({ path }: ClientRequest): boolean {
  return /^https?:\/\//i.test(path);
}

export function urlOfRequest(request: ClientRequest, { port }: ClientRequestArgs): URL | undefined {
  const { protocol, host, path } = request;
  try {
    if (isForProxy(request)) return new URL(path);
    return new URL(`${protocol}//${authority(host, port ?? "")}${path.startsWith("/") ? path : ""}`);
  } catch {
    return undefined;
  }
}

export function authority(host: string, port: number | string): string {
  return `${host.includes(":") ? `[${host}]` : host}:${port}`;
}
