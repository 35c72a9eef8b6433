import { OFREPWebProvider } from "@openfeature/ofrep-web-provider";
import { useBooleanFlagValue, useNumberFlagValue } from "@openfeature/react-sdk";
import { OpenFeature } from "@openfeature/web-sdk";

export const POLL_MS = 1000; // so that you see each change at once. With many visitors, use 10000

export function connect() {
  const provider = new OFREPWebProvider({
    baseUrl: location.origin,
    pollInterval: POLL_MS,
    cacheMode: "network-first", // otherwise a returning visitor first sees a flag that you have turned off
  });
  // A provider whose first request fails never polls.
  return OpenFeature.setProviderAndWait(provider).catch(() => setTimeout(connect, POLL_MS));
}

export function useOffer() {
  return {
    checkout: useBooleanFlagValue("shop.checkout", false),
    gift_wrap: useBooleanFlagValue("shop.gift_wrap", false),
    order_limit: useNumberFlagValue("shop.order_limit", 1),
  };
}
