"""The alerting rules under promtool, on the metrics of a real node: none fires on those, and each does once its series goes wrong."""

import json
import re
import urllib.request
from contextlib import suppress
from pathlib import Path

import yaml

from story import BINARY, BUCKET, PACKAGING, Ledger, eventually, must, run, start, step

RULES = PACKAGING / "alerts.yaml"
RISING = "0+10x90"
# For each alert, a pattern of series, and values for 90 minutes that raise it.
FAULTS = {
    "ObjectsUnreadable": ('cluster_volumes{spare="-1"', "1+0x90"),
    "ObjectsLost": ("cluster_objects_lost", "1+0x90"),
    "NoSpareDrive": ('cluster_volumes{spare="0"', "1+0x90"),
    "WritesRefused": ("cluster_writable", "0+0x90"),
    "DriveOffline": ("drive_open", "0+0x90"),
    "NoLeader": ("cluster_well", "1 stale"),
    "CriticalCheck": ('severity="critical"', "0+0x90"),
    "NotWell": ("cluster_well", "0+0x90"),
    "SlotsUnread": ("drive_slots_unread", "1+0x90"),
    "CertificateExpires": ("certificate_expiry", "86400+0x90"),
    "JobPanicked": ("job_panics", RISING),
    "AuditGap": ('code="audit-complete"', "0+0x90"),
    "AuditUndelivered": ('code="audit-delivered"', "0+0x90"),
    "NodeDown": ("^up{", "0+0x90"),
    "DriveFilling": ("drive_free_bytes", "1+0x90"),
    "BucketQuotaFilling": ("bucket_quota_used_ratio", "0.95+0x90"),
    "AccountQuotaFilling": ("account_quota_used_ratio", "0.95+0x90"),
    "QuotaRefusesWrites": ('reason="quota"', RISING),
    "EventsDropped": ("event_drops_total", RISING),
    "AccessLogLinesDropped": ("access_log_lines_dropped_total", RISING),
    "ServerErrors": ('status="501"', RISING),
    "Rot": ("scrub_damaged_shards", RISING),
    "ClocksDisagree": ("clocks_disagree", "1+0x90"),
}


def scrape() -> dict[str, str]:
    with urllib.request.urlopen("http://127.0.0.1:9180/metrics", timeout=60) as reply:
        samples = [line.rsplit(" ", 1) for line in reply.read().decode().splitlines() if line.startswith("keepstone_")]
    return {series: f"{float(value)}+0x90" for series, value in [*samples, ['up{job="keepstone"}', "1"]] if "_bucket{" not in series}


def fires(series: dict[str, str], *alerts: str) -> None:
    """Exactly these alerts fire."""
    firing = [{"labels": f'{{alertname="Keepstone{alert}"}}', "value": 1} for alert in alerts]
    question = {"expr": 'group by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "80m", "exp_samples": firing}
    inputs = [{"series": name, "values": values} for name, values in series.items()]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [question]}
    Path("test.yaml").write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": [test]}))
    run("promtool", "test", "rules", "test.yaml")


with step("the rules are valid, and are those of the manual"):
    run("promtool", "check", "rules", RULES)
    rules = [(rule["alert"], rule["labels"]["severity"]) for rule in yaml.safe_load(RULES.read_text())["groups"][0]["rules"]]
    page = (PACKAGING.parents[1] / "docs/operating/monitoring.md").read_text()
    must(rules == re.findall(r"\| `(Keepstone\w+)` \| (\w+)", page), "the manual lists other alerts")
    must([name for name, _ in rules] == [f"Keepstone{name}" for name in FAULTS], "an alert has no fault")

with step("none fires on a store that is well"):
    # Its drives must not be nearly full, whatever this machine's are.
    Path("keepstone-data").mkdir()
    run("truncate", "--size=8G", "disk")
    run("mkfs.ext4", "-q", "disk")
    run("mount", "-o", "loop", "disk", "keepstone-data")
    start(BINARY, "up", "--access-key=tester", "--secret-key=of-the-test", "--metrics-buckets=5")
    ledger = Ledger("tester", "of-the-test")
    ledger.is_served("127.0.0.1")
    s3 = ledger.client("127.0.0.1")
    # A status has a series only once it has occurred.
    with suppress(s3.exceptions.ClientError):
        s3.get_object_torrent(Bucket=BUCKET, Key="1")
    eventually(run, BINARY, "status")
    eventually(lambda: must(scrape().get("keepstone_cluster_well") == "1.0+0x90", "the store is not well"))
    run(BINARY, "quota", "set", "--bucket", BUCKET, "--bytes", "4GB")
    eventually(lambda: must(any("bucket_quota_used_ratio" in series for series in scrape()), "the quota has no series"))
    well = scrape()
    fires(well)

for alert, (pattern, values) in FAULTS.items():
    with step(f"{alert} fires"):
        fires(well | {series: values for series in well if re.search(pattern, series)}, alert)

with step("NodeDown fires for a Helm release of any name"):
    fires(well | {'up{job="other",product="keepstone"}': "0+0x90"}, "NodeDown")
