"""Optional validation against the providers' API descriptions in `TEST_PROVIDER_SPECS`."""

import json
import os
import re
from functools import cache
from pathlib import Path

from botocore.model import ServiceModel
from botocore.validate import ParamValidator
from jsonschema import Draft202012Validator

DIRECTORY = os.environ.get("TEST_PROVIDER_SPECS")
NOTICE = "calls were not validated against the providers' API descriptions; set TEST_PROVIDER_SPECS"


def _convert_nullable(schema):
    if schema.get("nullable") is True:
        return {"anyOf": [{"type": "null"}, schema | {"nullable": False}]}
    return schema


@cache
def load(name):
    document = json.loads(Path(DIRECTORY, name).read_text(), object_hook=_convert_nullable)
    if name.startswith("mailgun"):
        # The description types times as objects, but its examples and the API use strings.
        for key, schema in document["components"]["schemas"].items():
            if key.endswith("RFC822Time"):
                schema["type"] = "string"
            elif "created_at" in schema.get("properties", {}):
                schema["properties"]["created_at"] = {"type": "string"}
    return document


def _matches(template, path):
    return re.fullmatch(re.sub(r"\{\w+\}", "[^/]+", template), path)


def validate(name, request, status, response):
    if name and DIRECTORY:
        document = load(name)
        (_validate_openapi if "openapi" in document else _validate_aws)(document, request, status, response)


def _validate_openapi(document, request, status, response):
    def resolve(node):
        if "$ref" not in node:
            return node
        _, _, section, name = node["$ref"].split("/")
        return document["components"][section][name]

    def check(value, schema):
        Draft202012Validator(schema | {"components": document["components"]}).validate(value)

    templates = [template for template in document["paths"] if _matches(template, request.path)]
    operation = document["paths"][min(templates, key=lambda template: template.count("{"))][request.method.lower()]
    parameters = {item["name"]: item["schema"] for item in map(resolve, operation.get("parameters", []))}
    if request.path == "/v3/asm/suppressions":
        # SendGrid accepts these parameters, but its description omits them.
        parameters |= {"limit": {"type": "integer"}, "offset": {"type": "integer"}}
    for name, value in request.query.items():
        check(json.loads(value) if parameters[name].get("type") in ("integer", "boolean") else value, parameters[name])
    if request.body:
        content = resolve(operation["requestBody"])["content"]
        check(request.json, content[request.headers["content-type"]]["schema"])
    if status < 300:
        check(response, resolve(operation["responses"][str(status)])["content"]["application/json"]["schema"])


def _validate_aws(document, request, status, response):
    model = ServiceModel(document)
    operations = map(model.operation_model, model.operation_names)
    operation = next(
        operation
        for operation in operations
        if operation.http["method"] == request.method and _matches(operation.http["requestUri"], request.path)
    )
    members = operation.input_shape.members
    assert set(request.query) <= {member.serialization.get("name") for member in members.values()}
    in_path = {name: "value" for name, member in members.items() if member.serialization.get("location") == "uri"}
    values = [(request.json | in_path, operation.input_shape)]
    if status < 300:
        # The validator accepts timestamps only as strings.
        dated = json.loads(json.dumps(response), parse_float=lambda _: "2026-01-01T00:00:00Z")
        values.append((dated, operation.output_shape))
    for value, shape in values:
        report = ParamValidator().validate(value, shape)
        assert not report.has_errors(), report.generate_report()
