# Unpacks packages of any Debian suite, for the scripts that fetch software. The script sets `work`, a temporary folder.
# It uses this machine's Debian mirror, and apt checks Debian's signatures. It installs nothing, and leaves the system's apt state alone.

debian_mirror() {
  local mirror=
  ! grep -qsx ID=debian /etc/os-release || mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' \
    "Release: $(. /etc/os-release && echo "$VERSION_CODENAME")" 'Component: main' | sed -n 1p)
  if [ -z "$mirror" ]; then
    echo "Debian's packages were not fetched: use a Debian machine whose apt sources name a Debian mirror." >&2
    return 1
  fi
  echo "$mirror"
}

# Usage: from_debian <folder> <suite> <command of apt-get that downloads> <package>...
from_debian() (
  local folder=$1 suite=$2 keyring=/usr/share/keyrings/debian-archive-keyring.gpg mirror deb
  shift 2
  mirror=$(debian_mirror) || exit
  chmod 755 "$work" # apt downloads as a user without privileges
  mkdir -p "$work/$suite/"{lists/partial,cache,empty}
  cd "$work/$suite"
  echo "deb [signed-by=$keyring arch=$(dpkg --print-architecture) target=Packages] $mirror $suite main" > sources.list
  # The system's hooks would act on the system's caches.
  printf '#clear APT::Update::%s;\n' Pre-Invoke Post-Invoke Post-Invoke-Success > apt.conf
  local apt=(apt-get -qq -c apt.conf -o "Dir::Etc::SourceList=$PWD/sources.list" -o "Dir::Etc::SourceParts=$PWD/empty"
    -o "Dir::State::Lists=$PWD/lists" -o Dir::State::Status=/dev/null -o "Dir::Cache=$PWD/cache" -o "Dir::Cache::Archives=$PWD"
    -o Debug::NoLocking=true)
  "${apt[@]}" update --error-on=any
  "${apt[@]}" "$@"
  for deb in *.deb; do dpkg-deb --extract "$deb" "$folder"; done
  rm ./*.deb
)
