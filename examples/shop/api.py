"""The orders service. Only the storefront calls it, and says in the query who the customer is."""

from dataclasses import dataclass
from typing import Annotated

from fastapi import Depends, FastAPI, HTTPException
from pydantic import BaseModel, PositiveInt

import onevalue

COST_CENTS = {"Sencha": 750, "Assam": 600, "Rooibos": 500}

app = FastAPI()
flags = onevalue.watch(default={}, name="orders", select="shop")


@dataclass
class Offer:
    checkout: bool
    gift_wrap: bool
    order_limit: int


class Order(BaseModel):
    tea: str
    tins: PositiveInt
    gift_wrap: bool = False


@app.get("/offer")
def offer_for(user: str, plan: str, country: str) -> Offer:
    return Offer(
        checkout=flags.enabled("shop.checkout", default=False),
        gift_wrap=flags.enabled("shop.gift_wrap", user=user, plan=plan, country=country),
        order_limit=flags.get("shop.order_limit", 1, user=user, plan=plan, country=country),
    )


@app.get("/prices")
def prices() -> dict[str, int]:
    margin_percent = flags.get("shop.margin_percent", 50)
    return {tea: cents * (100 + margin_percent) // 100 for tea, cents in COST_CENTS.items()}


@app.post("/orders")
def place(order: Order, offer: Annotated[Offer, Depends(offer_for)]) -> dict[str, str]:
    """Check the flags again: a page only hides buttons, and a visitor can send anything."""
    if not offer.checkout:
        raise HTTPException(503, "The checkout is closed.")
    if order.tea not in COST_CENTS:
        raise HTTPException(404, "We do not sell that tea.")
    if order.gift_wrap and not offer.gift_wrap:
        raise HTTPException(403, "Gift wrap is not available.")
    if order.tins > offer.order_limit:
        raise HTTPException(403, f"Your limit is {offer.order_limit} per order.")
    return {"detail": f"Thank you! Your {order.tea} is on its way."}
