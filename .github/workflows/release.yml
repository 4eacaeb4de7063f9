# Builds the programs and the images of a tag. docs/releases.md names the variables.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  binaries:
    strategy:
      matrix:
        # The oldest runners, so that the programs work with older C libraries.
        runner: [ubuntu-22.04, ubuntu-22.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install
      - run: cargo build --profile dist --locked --package switchyard-cli --package switchyard-planner --package switchyard-executor
      - run: target/dist/switchyard --version
      - run: tar -czf "switchyard-$GITHUB_REF_NAME-linux-$(uname -m).tar.gz" LICENSE -C target/dist switchyard switchyard-planner switchyard-executor
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: "*.tar.gz"
  images:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
      - uses: actions/checkout@v4
      - if: env.REGISTRY != ''
        env:
          REGISTRY_USER: ${{ vars.REGISTRY_USER }}
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN }}
        run: printenv REGISTRY_TOKEN | docker login --username "$REGISTRY_USER" --password-stdin "${REGISTRY%%/*}"
      - shell: bash
        run: |
          for pair in command:switchyard planner:switchyard-planner executor:switchyard-executor; do
            image="${REGISTRY:+$REGISTRY/}${pair#*:}:$GITHUB_REF_NAME"
            docker build -f k8s/Dockerfile --target "${pair%:*}" -t "$image" .
            docker run --rm "$image" --version
            if [ -n "$REGISTRY" ]; then
              docker push "$image"
            else
              docker save "$image" | gzip > "${pair#*:}-$GITHUB_REF_NAME-image.tar.gz"
            fi
          done
      - uses: actions/upload-artifact@v4
        with:
          name: images
          path: "*.tar.gz"
          if-no-files-found: ignore
  publish:
    needs: [binaries, images]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: sha256sum -- *.tar.gz > SHA256SUMS
      - env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --notes "See CHANGELOG.md." -- *.tar.gz SHA256SUMS
