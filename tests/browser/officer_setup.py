"""Records the activity that `officer.py` asks about. The node is restarted between the two scripts."""

from datetime import UTC, datetime, timedelta

from browser import ADA, call, email, report_email, send_allowed_email

now = datetime.now(UTC)
quarter = datetime(now.year, (now.month - 1) // 3 * 3 + 1, 1, 12, tzinfo=UTC)

send_allowed_email()
call("PATCH", "/v1/default/preferences", {"identifiers": email(ADA), "preferences": {"marketing": "out"}})
report_email("old-crm", after=10)

# Five people with two linked identifiers each opted out of sale last quarter, and one did today.
for number in range(6):
    person = email(f"seller{number}@example.com")
    account = {"type": "account", "value": f"seller-{number}"}
    call("POST", "/v1/default/identifiers:link", {"identifiers": [*person, account]})
    request = {"identifiers": person, "preferences": {"sale": "out"}}
    if number < 5:
        request["expressed_at"] = (quarter - timedelta(days=10 + number)).isoformat()
    call("PATCH", "/v1/default/preferences", request)
