/** The rules for names and addresses, threads, futures, reflection and warnings. */
package breakerd.internal.base;
