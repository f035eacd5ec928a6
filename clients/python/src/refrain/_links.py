"""Unsubscribe links and links to the preference center."""

from ._identifier import Person, messages
from ._nodes import Nodes
from .v1.preference_pb2 import CreateLinkRequest, CreateLinkResponse, CreatePageLinkRequest, CreatePageLinkResponse


async def unsubscribe_link(nodes: Nodes, person: Person, purposes: list[str]) -> CreateLinkResponse:
    request = CreateLinkRequest(namespace=nodes.settings.namespace, identifiers=messages(person), purposes=purposes)
    return (await nodes.call("PreferenceService/CreateLink", request, CreateLinkResponse))[0]


async def page_link(
    nodes: Nodes, person: Person, minutes: int, region: str, *, for_site: bool
) -> CreatePageLinkResponse:
    request = CreatePageLinkRequest(
        namespace=nodes.settings.namespace,
        identifiers=messages(person),
        minutes=minutes,
        region=region,
        for_site=for_site,
    )
    return (await nodes.call("PreferenceService/CreatePageLink", request, CreatePageLinkResponse))[0]
