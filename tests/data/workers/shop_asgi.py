"""The shop as a FastAPI application."""

from contextlib import asynccontextmanager

import shop
from fastapi import FastAPI
from fastapi.responses import PlainTextResponse

from onevalue import aio


@asynccontextmanager
async def lifespan(_app):
    if shop.ENTRY == "aio":
        shop.read = (await aio.watch()).get
    yield


app = FastAPI(lifespan=lifespan)


@app.get("/", response_class=PlainTextResponse)
async def page():
    return shop.work()
