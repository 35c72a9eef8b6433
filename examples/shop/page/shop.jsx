import { useEffect, useState } from "react";
import { POLL_MS, useOffer } from "./flags.js";

const EUROS = new Intl.NumberFormat("en", { style: "currency", currency: "EUR" });

export function Shop({ customer, customers }) {
  const offer = useOffer();
  const prices = usePolled("/api/prices") ?? {};
  return (
    <main>
      <header>
        <h1>The Tea Shelf</h1>
        <nav>
          Shop as
          {customers.map(({ targetingKey: name }) => (
            <a key={name} href={`?user=${encodeURIComponent(name)}`} aria-current={name === customer.targetingKey}>
              {name}
            </a>
          ))}
        </nav>
      </header>
      {!offer.checkout && (
        <p role="alert">The checkout is closed for a moment. Put the kettle on, and come back soon.</p>
      )}
      <div className="shelf">
        {Object.entries(prices).map(([name, cents]) => (
          <Tea key={name} name={name} cents={cents} />
        ))}
      </div>
      <Comparison customer={customer} />
    </main>
  );
}

function Tea({ name, cents }) {
  const offer = useOffer();
  const [message, setMessage] = useState("");

  async function order(form) {
    const body = JSON.stringify({ tea: name, tins: Number(form.get("tins")), gift_wrap: form.has("gift_wrap") });
    try {
      const headers = { "Content-Type": "application/json" };
      const response = await fetch(`/api/orders${location.search}`, { method: "POST", headers, body });
      setMessage(String((await response.json()).detail));
    } catch {
      setMessage("The shop did not respond.");
    }
  }

  return (
    <form action={order} className={name.toLowerCase()}>
      <div className="tin" aria-hidden="true">
        <span>{name}</span>
      </div>
      <h2>
        {name} <small>{EUROS.format(cents / 100)}</small>
      </h2>
      <label>
        Tins, up to {offer.order_limit}
        <input name="tins" type="number" min="1" max={offer.order_limit} defaultValue="1" required />
      </label>
      {offer.gift_wrap && (
        <label>
          Wrap it as a gift <input name="gift_wrap" type="checkbox" />
        </label>
      )}
      <button disabled={!offer.checkout}>Order</button>
      <p role="status">{message}</p>
    </form>
  );
}

// Only for the demonstration: what each of the three programs has decided for this customer.
function Comparison({ customer }) {
  const offers = { React: useOffer(), "Node.js": usePolled("/offer"), FastAPI: usePolled("/api/offer") };
  const programs = Object.keys(offers);
  return (
    <table>
      <caption>
        Flags for {customer.targetingKey} ({customer.plan}, {customer.country})
      </caption>
      <thead>
        <tr>
          <th>Flag</th>
          {programs.map((program) => (
            <th key={program}>{program}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        {Object.keys(offers.React).map((flag) => (
          <tr key={flag}>
            <th>{flag}</th>
            {programs.map((program) => (
              <td key={program}>{String(offers[program]?.[flag] ?? "…")}</td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

// Return the JSON at a path of the storefront, or null while it is unavailable.
function usePolled(path) {
  const [value, setValue] = useState(null);
  useEffect(() => {
    async function poll() {
      try {
        const response = await fetch(path + location.search);
        setValue(response.ok ? await response.json() : null);
      } catch {
        setValue(null);
      }
    }
    poll();
    const timer = setInterval(poll, POLL_MS);
    return () => clearInterval(timer);
  }, [path]);
  return value;
}
