# Builds and publishes the programs and the images of a tag. docs/internals/releases.md names the variables.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
concurrency: release-${{ github.ref }}
defaults:
  run:
    # Named, so that a failure within a pipe fails its step.
    shell: bash
jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - name: Compare the tag with the version
        run: |
          version=$(python3 -c 'import tomllib; print(tomllib.load(open("Cargo.toml", "rb"))["workspace"]["package"]["version"])')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has the version $version."
            exit 1
          fi

  gate:
    needs: version
    uses: ./.github/workflows/ci.yml

  archives:
    needs: gate
    strategy:
      matrix:
        # Each on its own platform, so that its programs can be run.
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-26, macos-26-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - run: rustup toolchain install
      - run: .ci/dist
      - name: Run the packed programs
        run: |
          unpacked=$(mktemp -d)
          tar -xzf target/packages/*.tar.gz -C "$unpacked"
          for program in "$unpacked"/switchyard*; do
            "$program" --version
          done
          "$unpacked/switchyard" --version | grep -F "switchyard ${GITHUB_REF_NAME#v} (${GITHUB_SHA:0:7}"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: archive-${{ matrix.runner }}
          path: target/packages/*.tar.gz
          if-no-files-found: error
          overwrite: true

  images:
    needs: archives
    strategy:
      matrix:
        include:
          - runner: ubuntu-24.04
            architecture: amd64
          - runner: ubuntu-24.04-arm
            architecture: arm64
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
      IMAGE_BUILDER: buildah
      IMAGE_TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.26"
          cache: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: archive-${{ matrix.runner }}
          path: target/packages
      - run: .ci/images "$ARCHITECTURE"
      - run: .ci/check-images
      - name: Save the images
        run: |
          for image in switchyard switchyard-planner switchyard-executor; do
            buildah push "$image:$IMAGE_TAG" "docker-archive:$image-image-$ARCHITECTURE.tar:$image:$IMAGE_TAG"
            gzip "$image-image-$ARCHITECTURE.tar"
          done
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: images-${{ matrix.architecture }}
          path: "*-image-*.tar.gz"
          if-no-files-found: error
          overwrite: true

  publish:
    needs: [archives, images]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: assets
          merge-multiple: true
      - name: Push the images
        if: vars.REGISTRY != ''
        env:
          REGISTRY: ${{ vars.REGISTRY }}
          REGISTRY_USER: ${{ vars.REGISTRY_USER }}
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN }}
        run: |
          printenv REGISTRY_TOKEN | buildah login --username "$REGISTRY_USER" --password-stdin "${REGISTRY%%/*}"
          .ci/push-images "$REGISTRY" "$GITHUB_REF_NAME" assets
      - env:
          GH_TOKEN: ${{ github.token }}
        run: .ci/publish "$GITHUB_REF_NAME" assets
