/** The clocks of one guarded call, and what a service's earlier calls and streams say about it. */
package breakerd.internal.call;
