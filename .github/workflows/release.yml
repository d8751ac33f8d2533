# A tag such as v1.2.3 publishes wheel, images and chart, all of one version. The chart names the images by their digests.
# Needs the repository variable REGISTRY (such as registry.example.com/team), the secrets REGISTRY_USER and REGISTRY_TOKEN,
# and an environment "pypi" that the package index trusts. Without a tag (run by hand) it publishes nothing.
name: Release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with: {fetch-depth: 0} # the check unpacks earlier releases
    - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
      with: {python-version-file: .python-version}
    - run: make release-check
    - name: The tag is the package's version
      if: github.ref_type == 'tag'
      run: test -f "dist/gvm_operator-${GITHUB_REF_NAME#v}-py3-none-any.whl"
    - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
      with: {name: dist, path: dist/}

  slow:
    uses: ./.github/workflows/slow.yml

  images:
    needs: [check, slow]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      matrix:
        target: [operator, allocator, trainer, rollout, cuda]
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
    - name: Make room for CUDA
      if: matrix.target == 'cuda'
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup /opt/hostedtoolcache
    - uses: docker/setup-buildx-action@37fe631027851001ddb9b187196cc803df7f5f0e # v4.3.0
    - uses: docker/login-action@4907a6ddec9925e35a0a9e82d7399ccc52663121 # v4.1.0
      if: github.ref_type == 'tag'
      with:
        registry: ${{ vars.REGISTRY }}
        username: ${{ secrets.REGISTRY_USER }}
        password: ${{ secrets.REGISTRY_TOKEN }}
    - name: The tag that the chart asks for
      run: sed -n 's/^appVersion:[ ]*/IMAGE_TAG=/p' charts/gvm-operator/Chart.yaml >> "$GITHUB_ENV"
    - id: build
      uses: docker/build-push-action@53b7df96c91f9c12dcc8a07bcb9ccacbed38856a # v7.3.0
      with:
        context: .
        target: ${{ matrix.target }}
        build-args: TORCH_INDEX=${{ vars.TORCH_INDEX }}
        tags: |
          ${{ vars.REGISTRY || 'local' }}/gvm-${{ matrix.target }}:${{ env.IMAGE_TAG }}
          ${{ vars.REGISTRY || 'local' }}/gvm-${{ matrix.target }}:v${{ env.IMAGE_TAG }}
        push: ${{ github.ref_type == 'tag' }}
        provenance: mode=max
        sbom: true
    - run: echo "${{ steps.build.outputs.digest }}" > "${{ matrix.target }}"
    - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
      with: {name: "digest-${{ matrix.target }}", path: "${{ matrix.target }}"}

  publish:
    if: github.ref_type == 'tag'
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: pypi
    permissions:
      contents: write # the release and its files
      id-token: write # what the package index trusts in place of a password
    env:
      REGISTRY: ${{ vars.REGISTRY }}
      REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
      REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN }}
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
    - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
      with: {name: dist, path: dist}
    - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
      with: {pattern: "digest-*", path: digests, merge-multiple: true}
    - name: The chart, with the images' digests
      run: |
        charts/with-digests digests "$REGISTRY"
        helm package charts/gvm-operator --destination dist
        helm registry login "${REGISTRY%%/*}" --username "$REGISTRY_USER" --password-stdin <<< "$REGISTRY_TOKEN"
        helm push dist/gvm-operator-*.tgz "oci://$REGISTRY/charts"
    - name: Checksums of what is published
      run: cd dist && rm SHA256SUMS && sha256sum * > SHA256SUMS
    - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes dist/*
      env:
        GH_TOKEN: ${{ github.token }}
    - run: mkdir packages && cp dist/*.whl dist/*.tar.gz packages
    - uses: pypa/gh-action-pypi-publish@release/v1
      with: {packages-dir: packages}
