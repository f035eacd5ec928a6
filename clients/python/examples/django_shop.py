"""A Django site that checks for an opt-out before showing recommendations.

Run it with `python django_shop.py runserver`.
"""

import os
import secrets

from django.conf import settings
from django.core.management import execute_from_command_line
from django.http import HttpRequest, JsonResponse
from django.urls import path

import refrain

client = refrain.Client(
    os.environ.get("REFRAIN_ENDPOINT", "127.0.0.1:7400"),
    service="shop",
    deadline=float(os.environ.get("SHOP_DEADLINE", "5")),
)
if not settings.configured:
    settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1"], SECRET_KEY=secrets.token_hex())


# The header is a placeholder for authentication. In a real site, use `request.user.pk`.
@client.requires(
    "personalization",
    lambda request: refrain.account(request.headers.get("x-account", "")),
    cookie=lambda request: request.headers.get("cookie"),
)
def recommend(request: HttpRequest) -> list[str]:
    return ["teapot"]


def recommendations(request: HttpRequest) -> JsonResponse:
    try:
        return JsonResponse({"items": recommend(request)})
    except refrain.Denied as denial:
        return JsonResponse({"reason": denial.reason}, status=403)
    except refrain.Error as error:
        return JsonResponse({"reason": error.reason}, status=400 if error.bad_identifier else 503)


urlpatterns = [path("recommendations", recommendations)]

if __name__ == "__main__":
    execute_from_command_line()
