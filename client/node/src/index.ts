export type { OneValueOptions } from "./options";
export { OneValueProvider } from "./provider";
