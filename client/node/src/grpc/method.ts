/** Returns `shop.Payments` for `/shop.Payments/Charge`. */
export function serviceOf(method: string): string {
  return method.replace(/^\//, "").split("/", 1).join();
}
