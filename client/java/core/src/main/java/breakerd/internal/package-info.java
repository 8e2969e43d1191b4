/**
 * The packages below this one are not part of the API, and may change in any release. Their types are public only so that the
 * core and the adapters of the same version can use them. agent/docs/internals/architecture.md has the order of their imports.
 */
package breakerd.internal;
