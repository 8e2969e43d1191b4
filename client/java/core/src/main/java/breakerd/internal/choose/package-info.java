/** The instances of a service, and their weights. */
package breakerd.internal.choose;
