/** Decides how a call has ended, from its result or its exception. */
package breakerd.internal.outcome;
