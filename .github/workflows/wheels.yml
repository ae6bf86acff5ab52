# Builds the Python package's wheels and its sdist as artifacts. It publishes nothing.
name: Wheels

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  wheel:
    strategy:
      fail-fast: false
      matrix:
        # The package needs `hustings run`, which Windows lacks.
        os: [ubuntu-24.04, ubuntu-24.04-arm, macos-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      # clients/python/pyproject.toml names the package.
      - uses: PyO3/maturin-action@v1
        with:
          working-directory: clients/python
          # On Linux it builds as root, and hands back only a folder that it finds from the workspace.
          args: --release --out ${{ github.workspace }}/clients/python/dist
          manylinux: "2_28"
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - name: Add the fence's SQL
        run: |
          python3 -m venv tools
          tools/bin/pip install wheel
          tools/bin/python clients/python/build_backend.py clients/python/dist/*.whl
      - name: Install the wheel
        run: |
          python3 -m venv venv
          venv/bin/pip install --no-index clients/python/dist/*.whl
          venv/bin/python -c 'import hustings.testing'
          venv/bin/hustings run --help
      - uses: actions/upload-artifact@v7
        with:
          name: wheel-${{ matrix.os }}
          path: clients/python/dist
          if-no-files-found: error

  sdist:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: PyO3/maturin-action@v1
        with:
          working-directory: clients/python
          command: sdist
          args: --out dist
      - uses: actions/upload-artifact@v7
        with:
          name: sdist
          path: clients/python/dist
          if-no-files-found: error
