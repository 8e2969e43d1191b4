/** The encoding of the protocol and its unsent lines, the rules for names, threads and other parts of the runtime. */
package breakerd.internal.base;
