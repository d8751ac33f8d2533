"""The dashboards' JSON against Grafana's own schema, which it publishes as TypeScript types in @grafana/schema."""

import json
import shutil
import subprocess

import pytest
from dashboards import board
from tools.dashboards.substitution import panels

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not shutil.which("npm"), reason="no npm (Debian: apt install npm)")]

PACKAGES = ("@grafana/schema@13.2.3", "typescript@7.1.2")
PLUGINS = {
    "bargauge": "BarGauge",
    "heatmap": "Heatmap",
    "stat": "Stat",
    "state-timeline": "StateTimeline",
    "table": "Table",
    "timeseries": "TimeSeries",
    "trend": "Trend",
}
"""The name of each type of panel in the schema."""
WITH_FIELD_OPTIONS = ("heatmap", "state-timeline", "table", "timeseries", "trend")
PROMETHEUS_KEYS = ("expr", "titleFormat", "textFormat")
"""Keys of an annotation that belong to its data source, and so are not in the schema."""
INTERVAL_KEYS = ("auto", "auto_min", "auto_count")
"""Keys of an interval variable, which Grafana declares in @grafana/data instead."""

HEAD = """\
import type {Dashboard} from '@grafana/schema';
// JSON has the texts of enums, and Grafana fills in what is left out.
type Json<T> = T extends string ? `${T}` : T extends object ? {[K in keyof T]?: Json<T[K]>} : T;
"""


@pytest.fixture(scope="module")
def type_errors(tmp_path_factory):
    folder = tmp_path_factory.mktemp("schema")
    install = ["npm", "install", "--prefix", folder, "--ignore-scripts", "--no-audit", "--no-fund", *PACKAGES]
    subprocess.run(install, check=True, timeout=600)

    def check(dashboard):
        (folder / "dashboard.ts").write_text(as_typescript(dashboard))
        options = "--noEmit --strict --skipLibCheck --target es2022 --module esnext --moduleResolution bundler"
        command = [folder / "node_modules/.bin/tsc", *options.split(), "dashboard.ts"]
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=300)
        assert bool(done.returncode) == bool(done.stdout), done.stderr
        return done.stdout

    return check


def without(keys, mapping):
    return {key: value for key, value in mapping.items() if key not in keys}


def as_typescript(dashboard):
    """Constants with the schema's types. The compiler refuses wrong types, unknown values and unknown keys."""
    annotations = [without(PROMETHEUS_KEYS, each) for each in dashboard["annotations"]["list"]]
    variables = [
        without(INTERVAL_KEYS, each) if each["type"] == "interval" else each for each in dashboard["templating"]["list"]
    ]
    typed = [("Dashboard", dashboard | {"annotations": {"list": annotations}, "templating": {"list": variables}})]
    for panel in panels(dashboard):
        typed.append((f"{PLUGINS[panel['type']]}.Options", panel["options"]))
        custom = panel["fieldConfig"]["defaults"].get("custom", {})
        if panel["type"] in WITH_FIELD_OPTIONS:
            typed.append((f"{PLUGINS[panel['type']]}.FieldConfig", custom))
        else:
            assert custom == {}, panel["title"]
    imports = (
        f"import type * as {name} from "
        f"'@grafana/schema/dist/esm/raw/composable/{name.lower()}/panelcfg/x/{name}PanelCfg_types.gen';"
        for name in PLUGINS.values()
    )
    constants = (f"const c{at}: Json<{kind}> = {json.dumps(value)};" for at, (kind, value) in enumerate(typed))
    return "\n".join((HEAD, *imports, *constants))


@pytest.mark.parametrize("name", ["convergence", "training", "fleet", "operator"])
def test_a_dashboard_fits_grafana_s_schema(type_errors, name):
    errors = type_errors(board(name))
    assert not errors, errors


def test_the_check_finds_unknown_keys_and_values(type_errors):
    dashboard = board("training")
    dashboard["templating"]["list"][0]["id"] = "0"
    first_of = {panel["type"]: panel for panel in reversed(panels(dashboard))}
    first_of["heatmap"]["options"]["tooltip"] = {"show": True}
    first_of["stat"]["options"]["graphMode"] = "dots"
    errors = type_errors(dashboard)
    assert [word for word in ('"id"', '"show"', '"dots"') if word not in errors] == []
