/** What the HTTP adapters share: a call with its redirects and bodies, and the connections and addresses of a client. */
package breakerd.internal.http;
