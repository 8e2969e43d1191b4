// Guards the calls of @grpc/grpc-js. Loading this module registers the balancing policy `breakerd`.

import { registerPolicy } from "./policy";

export { type ClientInterceptorOptions, clientInterceptor } from "./client";
export { serverInterceptor } from "./server";

registerPolicy();
