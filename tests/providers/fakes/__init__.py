"""Fake providers on loopback."""

import pytest

from .base import Fake, Hook
from .generic import Generic
from .mailchimp import Mailchimp
from .mailgun import Mailgun
from .postmark import Postmark
from .sendgrid import SendGrid
from .ses import Ses
from .twilio import Twilio

__all__ = ["Fake", "Generic", "Hook", "Mailchimp", "Mailgun", "Postmark", "SendGrid", "Ses", "Twilio"]
EMAIL = [SendGrid, Mailgun, Postmark, Mailchimp, Ses]
ALL = [*EMAIL, Twilio, Generic]


def each(*kinds):
    """Runs a test once per provider, which it receives as the `fake` fixture."""
    return pytest.mark.parametrize("fake", kinds, indirect=True, ids=lambda kind: kind.kind)
