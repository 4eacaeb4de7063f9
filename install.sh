#!/bin/sh
# Installs the switchyard command from a release, after verifying its checksum. `sh install.sh --help` has the options.

# The shell reads up to the closing brace before it runs anything, so a download that is cut short does nothing.
{
set -eu

# .ci/publish fills these in, in the copy that is attached to a release.
published_url=''
published_version=''

usage() {
  cat <<USAGE
Usage: install.sh [--dir FOLDER] [--version VERSION] [--url URL]

  --dir      Where to put the command [env: SWITCHYARD_INSTALL_DIR] [default: ~/.local/bin]
  --version  A version such as 0.1.0, or latest [env: SWITCHYARD_VERSION] [default: ${published_version:-latest}]
  --url      The page of the releases, which ends in /releases [env: SWITCHYARD_RELEASES_URL]${published_url:+ [default: $published_url]}
USAGE
}

fail() { printf 'install.sh: %s\n' "$1" >&2; exit 1; }

has() { command -v "$1" >/dev/null 2>&1; }

# Usage: download_with_wget URL FILE. wget cannot be kept from following a redirect away from TLS, but it can show one.
download_with_wget() {
  responses=$(wget -q -S -O "$2" "$1" 2>&1) || return 1
  case $1 in https://*) ;; *) return 0 ;; esac
  printf '%s\n' "$responses" | awk 'tolower($0) ~ /^ *location: *(http|ftp):/ { exit 1 }' \
    || fail "$1 redirects to an address without TLS; nothing was installed"
}

# Usage: download URL FILE
download() {
  if has curl; then
    # A redirect must not lead away from TLS.
    case $1 in https://*) redirects='=https' ;; *) redirects='=http,https' ;; esac
    curl --fail --silent --show-error --location --proto-redir "$redirects" --connect-timeout 30 --output "$2" "$1"
  else
    download_with_wget "$1" "$2"
  fi || fail "cannot download $1: check the address, and that the release exists"
}

sha256_of() {
  if has sha256sum; then sha256sum; else shasum -a 256; fi <"$1" | cut -d ' ' -f 1
}

url=${SWITCHYARD_RELEASES_URL:-$published_url}
version=${SWITCHYARD_VERSION:-${published_version:-latest}}
folder=${SWITCHYARD_INSTALL_DIR:-${HOME:+$HOME/.local/bin}}
while [ $# -gt 0 ]; do
  case $1 in
    --dir=* | --version=* | --url=*) option=${1%%=*} value=${1#*=} ;;
    --dir | --version | --url) option=$1 value=${2:-}; [ $# = 1 ] || shift ;;
    -h | --help) usage; exit ;;
    *) fail "unknown argument $1: see --help" ;;
  esac
  shift
  [ -n "$value" ] || fail "$option needs a value"
  case $option in
    --dir) folder=$value ;;
    --version) version=$value ;;
    --url) url=$value ;;
  esac
done

[ -n "$folder" ] || fail "HOME is not set: name a folder with --dir"
case $folder in /*) ;; *) folder=$PWD/$folder ;; esac
case $url in
  https://* | http://*) ;;
  '') fail "this copy does not know where the releases are: give their address with --url or SWITCHYARD_RELEASES_URL" ;;
  *) fail "the address $url does not begin with https:// or http://" ;;
esac
case ${version#v} in
  latest) release=${url%/}/latest/download ;;
  '' | [!0-9]* | *[!0-9A-Za-z.+-]*) fail "$version is neither a version such as 0.1.0 nor latest" ;;
  *) release=${url%/}/download/v${version#v} ;;
esac

machine="$(uname -s) $(uname -m)"
case $machine in
  'Linux x86_64') archive=switchyard-linux-x86_64.tar.gz ;;
  'Linux aarch64' | 'Linux arm64') archive=switchyard-linux-aarch64.tar.gz ;;
  'Darwin x86_64') archive=switchyard-macos-x86_64.tar.gz ;;
  'Darwin arm64') archive=switchyard-macos-aarch64.tar.gz ;;
  *) fail "there is no download for $machine, only for Linux and macOS on x86-64 and 64-bit ARM" ;;
esac
has curl || has wget || fail "curl or wget is needed for the download"
has sha256sum || has shasum || fail "sha256sum or shasum is needed to verify the download"

[ ! -d "$folder/switchyard" ] || fail "$folder/switchyard is a folder"
# Beside the destination, so that the last step is a rename. Also, /tmp may forbid running programs.
staging=$(mkdir -p "$folder" && mktemp -d "$folder/.switchyard.XXXXXX") || fail "cannot write to $folder: name another folder with --dir"
trap 'rm -rf "$staging"' EXIT
trap 'exit 1' HUP INT TERM

download "$release/SHA256SUMS" "$staging/SHA256SUMS"
expected=$(awk -v name="$archive" '$2 == name || $2 == "*" name { print $1 }' "$staging/SHA256SUMS")
[ -n "$expected" ] || fail "$release/SHA256SUMS has no entry for $archive; nothing was installed"
download "$release/$archive" "$staging/$archive"
actual=$(sha256_of "$staging/$archive")
[ "$actual" = "$expected" ] || fail "the checksum of $archive is $actual, but should be $expected; nothing was installed"

tar -xzf "$staging/$archive" -C "$staging" switchyard || fail "cannot unpack switchyard from $archive; nothing was installed"
chmod 755 "$staging/switchyard"
installed=$("$staging/switchyard" --version </dev/null) || fail "the downloaded command does not run here; nothing was installed"
mv -f "$staging/switchyard" "$folder/switchyard"

printf 'Installed %s as %s\n' "$installed" "${folder%/}/switchyard"
case :$PATH: in
  *:"${folder%/}":* | *:"${folder%/}/":*) ;;
  *) printf '%s\n' "$folder is not on your PATH. Add this to your shell's profile: export PATH=\"$folder:\$PATH\"" ;;
esac
}
