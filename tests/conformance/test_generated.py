"""Follows the manual's steps for a client that is generated from the OpenAPI document."""

from harness import ROOT, code_blocks, run


def test_generated_client_checks_and_opts_out(cluster, tmp_path):
    section = (ROOT / "docs/guides/integrate.md").read_text().split("### Generated REST clients")[1]
    section = section.replace("127.0.0.1:7400", cluster.leader_first()[0].address)
    # Other tests share the cluster, and expect that Ada has not opted out.
    section = section.replace("ada@", "generated@")
    generate, program, *_ = code_blocks(section)
    run("bash", "-ec", generate, cwd=tmp_path)
    assert run("ruby", "-I", "refrain_api/lib", input=program, cwd=tmp_path) == "true\nfalse\n"
