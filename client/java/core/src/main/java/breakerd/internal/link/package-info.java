/** The connection to the agent, the wait for its answers, and the reports that belong to no call. */
package breakerd.internal.link;
