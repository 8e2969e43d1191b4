/** The workers and connections that calls hold, and the reserve that keeps some of them free. */
package breakerd.internal.pool;
