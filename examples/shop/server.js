// The storefront. It serves the page, knows who is signed in, and forwards requests to the orders service and OneValue.
import { OpenFeature } from "@openfeature/server-sdk";
import express from "express";
import { OneValueProvider } from "onevalue-provider";

const { PORT = 8000, ORDERS_URL = "http://127.0.0.1:8001", OFREP_URL = "http://127.0.0.1:8017" } = process.env;
const TIMEOUT_MS = 3000;
const CUSTOMERS = [
  { targetingKey: "ann", plan: "club", country: "DE" },
  { targetingKey: "zoë", plan: "club", country: "DE" },
  { targetingKey: "sam", plan: "staff", country: "GB" },
  { targetingKey: "acme", plan: "business", country: "US" },
];

await OpenFeature.setProviderAndWait(new OneValueProvider({ name: "storefront", select: "shop" }));
const flags = OpenFeature.getClient();

// A real shop takes the customer from its session.
function customerOf(request) {
  return CUSTOMERS.find((customer) => customer.targetingKey === request.query.user) ?? CUSTOMERS[0];
}

// Pass a request on, without its cookies. Try the next URL if one is unreachable or not ready.
async function forward(request, response, urls) {
  const headers = { "Content-Type": "application/json" };
  if (request.get("If-None-Match")) headers["If-None-Match"] = request.get("If-None-Match");
  for (const url of urls) {
    try {
      const signal = AbortSignal.timeout(TIMEOUT_MS);
      const reply = await fetch(url, { method: request.method, headers, body: request.body, signal });
      const body = await reply.text();
      if (reply.status === 503 && url !== urls.at(-1)) continue;
      if (reply.headers.has("ETag")) response.set("ETag", reply.headers.get("ETag"));
      return response.status(reply.status).type("json").end(body);
    } catch (error) {
      console.warn(`${url}: ${error.cause ?? error}`);
    }
  }
  response.status(502).json({ detail: "Please try again in a moment." });
}

const app = express();
app.use(express.static("public"), express.raw({ type: "*/*", limit: "16kb" }));

app.get("/session", (request, response) => response.json({ customer: customerOf(request), customers: CUSTOMERS }));

app.get("/offer", async (request, response) => {
  const customer = customerOf(request);
  response.json({
    checkout: await flags.getBooleanValue("shop.checkout", false),
    gift_wrap: await flags.getBooleanValue("shop.gift_wrap", false, customer),
    order_limit: await flags.getNumberValue("shop.order_limit", 1, customer),
  });
});

for (const path of ["/offer", "/prices", "/orders"]) {
  app.all(`/api${path}`, (request, response) => {
    const { targetingKey: user, plan, country } = customerOf(request);
    return forward(request, response, [`${ORDERS_URL}${path}?${new URLSearchParams({ user, plan, country })}`]);
  });
}

// The page polls its own origin. In production, your web server or Ingress can forward this path instead.
const OFREP_PATH = "/ofrep/v1/evaluate/flags";
const ofrepUrls = OFREP_URL.split(",").map((url) => url + OFREP_PATH);
app.post(OFREP_PATH, (request, response) => forward(request, response, ofrepUrls));

app.listen(PORT, "127.0.0.1");
