#!/usr/bin/env bash
# Usage: install.sh METHOD DIR URL PYTHON
# Installs the commit HEAD as a release into DIR/METHOD/bin, unless it is already there. URL is the file URL of DIR/source.
set -euo pipefail
method=$1 dir=$2 url=$3 python=$4
source=$dir/source target=$dir/$method
checkout=$(git rev-parse --show-toplevel)
commit=$(git rev-parse HEAD)
version=$(git show HEAD:cmd/weir/VERSION)
# The builds share compiled packages with all others, but ignore the machine's own flags, which could omit the version.
GOFLAGS=$(GOFLAGS=-buildvcs=auto "$checkout/tools/goflags")
export CGO_ENABLED=0 GOFLAGS

# Only this copy of the repository gets the release's tag.
if [ ! -e "$dir/$commit" ]; then
  rm -rf "$dir"
  git clone --quiet --no-tags --no-checkout "$checkout" "$source"
  git -C "$source" checkout --quiet -B release "$commit"
  git -C "$source" tag --no-sign "v$version"
  touch "$dir/$commit"
fi
[ -e "$target/complete" ] && exit
rm -rf "$target"
mkdir -p "$target/bin"
cd "$target"

package() {
  [ -e "$source/dist/checksums.txt" ] || make -C "$source" package CI=true BUILDS=lean PLATFORMS="$(go env GOOS)/$(go env GOARCH)"
}

pip_install() {
  "$python" -m venv --without-pip .
  "$python" -m pip --python bin/python install --quiet "$1"
}

# go_install fetches the module from git as it would from GitHub, so Go enforces its rules for published modules. A separate
# module cache keeps the unpublished version out of the user's, which serves as the proxy for the dependencies.
go_install() {
  local module=github.com/weir-ml/weir
  local cache=$target/modules-$commit # Go remembers the files of a module by its path, since a version never changes.
  go -C "$source" list -deps ./cmd/weir >/dev/null # These two commands download the dependencies.
  go -C "$source" mod graph >/dev/null
  GOPROXY=file://$(go env GOMODCACHE)/cache/download GONOPROXY=$module GOSUMDB=off GOMODCACHE=$cache GOBIN=$target/bin \
    GIT_ALLOW_PROTOCOL=file GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=url.$url.insteadOf GIT_CONFIG_VALUE_0=https://$module \
    go install -modcacherw "$module/cmd/weir@v$version"
  rm -rf "$cache"
}

case $method in
archive)
  package
  tar -xzf "$source"/dist/weir_*.tar.gz
  cp weir_*/weir bin
  ;;
wheel)
  package
  pip_install "$source"/dist/*.whl
  ;;
pip-git) pip_install "git+$url#subdirectory=python" ;;
go-install) go_install ;;
esac
touch complete
