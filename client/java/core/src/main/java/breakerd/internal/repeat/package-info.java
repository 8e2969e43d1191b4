/** Decides when retries and second attempts are allowed. */
package breakerd.internal.repeat;
