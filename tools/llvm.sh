# shellcheck shell=bash
# Finds LLVM's profile tools. Their version must match the compiler's, because the profile format changes. Source tools/cache.sh first.

fetch_llvm_tools() {
  micromamba create -q -y -p "$PWD/llvm" --override-channels -c conda-forge "llvm-tools=$1"
}

# Puts the llvm-profdata of rustc's LLVM on the PATH: the system's, rustup's or conda-forge's. Fails if there is none.
find_profdata() {
  local llvm
  llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
  PATH=$(rustc --print sysroot)/lib/rustlib/$(rustc --print host-tuple)/bin:$PATH
  fits() { [[ $(llvm-profdata --version 2>/dev/null) = *"LLVM version $llvm."* ]]; }
  fits && return
  command -v rustup >/dev/null && rustup component add llvm-tools 2>/dev/null && hash -r && fits && return
  command -v micromamba >/dev/null || return
  # shellcheck disable=SC2154
  PATH=$cache/llvm-tools-$llvm/llvm/bin:$PATH
  fetched "llvm-tools-$llvm" fetch_llvm_tools "$llvm" && fits
}
