/** The last good results, for fallbacks. */
package breakerd.internal.cache;
