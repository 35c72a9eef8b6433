import { OpenFeatureProvider } from "@openfeature/react-sdk";
import { OpenFeature } from "@openfeature/web-sdk";
import { createRoot } from "react-dom/client";
import { connect } from "./flags.js";
import { Shop } from "./shop.jsx";
import "./shop.css";

const session = await (await fetch(`/session${location.search}`)).json();
await OpenFeature.setContext(session.customer); // the id and attributes that the servers use
await connect(); // before the first render, which would otherwise flash the defaults

createRoot(document.getElementById("root")).render(
  <OpenFeatureProvider>
    <Shop {...session} />
  </OpenFeatureProvider>,
);
