"""A FastAPI service that checks for an opt-out before returning recommendations.

Run it with `uvicorn fastapi_shop:app`.
"""

import os

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse

import refrain

client = refrain.AsyncClient(
    os.environ.get("REFRAIN_ENDPOINT", "127.0.0.1:7400"),
    service="shop",
    deadline=float(os.environ.get("SHOP_DEADLINE", "5")),
)
app = FastAPI()


@app.exception_handler(refrain.Denied)
async def denied(_: Request, denial: refrain.Denied) -> JSONResponse:
    return JSONResponse({"reason": denial.reason}, 403)


@app.exception_handler(refrain.Error)
async def check_failed(_: Request, error: refrain.Error) -> JSONResponse:
    return JSONResponse({"reason": error.reason}, 400 if error.bad_identifier else 503)


# The header is a placeholder for authentication. In a real service, read the account from the session.
@app.get("/recommendations")
@client.requires(
    "personalization",
    lambda request: refrain.account(request.headers.get("x-account", "")),
    cookie=lambda request: request.headers.getlist("cookie"),
)
async def recommendations(request: Request) -> dict[str, list[str]]:
    return {"items": ["teapot"]}
