"""Gives each run of a scenario or a fleet a new broker, and a new database if it has a mirror."""

import contextlib
import os
import shutil
import tempfile
import urllib.error
from collections.abc import Iterator
from pathlib import Path

import duckdb
from duckdb_extensions import import_extension
from processes import Sandbox
from servers import Installation, Postgres, server_folder

from broker import Broker, Refused
from pipelines.fleet.plan import Fleet
from pipelines.fleet.run import FleetRun
from pipelines.run import Run
from pipelines.site import Failure, Site
from pipelines.steps import Scenario


class Runner:
    def __init__(self, program: Path, folder: Path, installation: Installation | None) -> None:
        self.program = program
        self.installation = installation
        self.compiled_modules = folder / "compiled-modules"
        self.duckdb = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False, "extension_directory": str(folder)})
        for extension in ("avro", "iceberg"):
            import_extension(extension, con=self.duckdb)
            self.duckdb.execute(f"LOAD {extension}")

    def run(self, scenario: Scenario, patience_s: float) -> tuple[Run, Failure | None]:
        with self._database(scenario) as database, self._site(database) as site:
            run = Run(site, scenario, self.duckdb, patience_s)
            return run, failure_of(run)

    def run_fleet(self, fleet: Fleet, patience_s: float) -> tuple[FleetRun, Failure | None]:
        with self._site(None) as site:
            run = FleetRun(site, fleet, patience_s)
            return run, failure_of(run)

    @contextlib.contextmanager
    def _site(self, database: Postgres | None) -> Iterator[Site]:
        with self._data_folder() as data, Sandbox(data.parent) as sandbox:
            options = [f"--data-dir={data}", "--maintenance-interval-ms=500"]
            options += [f"--mirror-allow={database.host}:{database.port}"] if database else []
            yield Site(Broker(sandbox, str(self.program), *options), sandbox.folder, database)

    @contextlib.contextmanager
    def _data_folder(self) -> Iterator[Path]:
        """It has what the last broker has compiled, so that only the first one compiles the interpreter of scripts."""
        with tempfile.TemporaryDirectory() as folder:
            compiled = Path(folder) / "data" / self.compiled_modules.name
            if self.compiled_modules.exists():
                shutil.copytree(self.compiled_modules, compiled, copy_function=os.link)
            yield compiled.parent
            if compiled.exists():
                shutil.rmtree(self.compiled_modules, ignore_errors=True)
                compiled.rename(self.compiled_modules)

    @contextlib.contextmanager
    def _database(self, scenario: Scenario) -> Iterator[Postgres | None]:
        if self.installation is None or all(source.format != "mirror" for source in scenario.project.sources.values()):
            yield None
            return
        with server_folder() as folder:
            server = Postgres(self.installation, folder)
            try:
                yield server
            finally:
                server.stop("immediate")


def failure_of(run: Run | FleetRun) -> Failure | None:
    try:
        run.run()
    except Failure as failure:
        return failure
    except Refused as error:
        return Failure(f"a valid statement gets {error.problem['code']}", "", [str(error)])
    except urllib.error.HTTPError as error:
        return Failure(f"a valid request gets {error.code}", "", [error.url, error.msg])
    return None
