#!/usr/bin/env bash
# Git pushes 6 MiB over HTTPS, and the send buffer of its socket fills, as on a busy machine.
# Guess:  the push only gets slower, and the server receives the same bytes with either version of HTTP.
# Seen:   git 2.39 with Debian 12's libcurl 7.88.1 (GnuTLS) sends a part of the pack twice over HTTP/2. The request is well-formed, so a
#         proxy passes it on, and only the pack's checksum shows the damage. Over HTTP/1.1, every push arrives intact.
# So:     if a server reports `inflate: data stream error`, try `http.version=HTTP/1.1` before you suspect the proxy.
# Needs:  Debian 12, and user namespaces.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
apt-get download -qq 'git=1:2.39.5-*' 'libcurl3-gnutls=7.88.1-*' 2> /dev/null
for each in *.deb; do dpkg-deb --extract "$each" .; done
export HOME=$PWD PATH=$PWD/usr/bin:$PATH GIT_EXEC_PATH=$PWD/usr/lib/git-core LD_LIBRARY_PATH=$PWD/usr/lib/$(uname -m)-linux-gnu

openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout key.pem -out cert.pem 2> /dev/null
git init --quiet --template= work
head -c 6M /dev/urandom > work/large
git -C work add large
git -C work -c user.name=Ann -c user.email=ann@example.org commit --quiet --message large
git -C work gc --quiet

cat > seen.mjs <<'JS'
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createSecureServer } from 'node:http2'
import { buffer } from 'node:stream/consumers'
import { promisify } from 'node:util'

const line = text => (text.length + 4).toString(16).padStart(4, '0') + text
const packs = []
const tls = { key: readFileSync('key.pem'), cert: readFileSync('cert.pem') }
// Large flow-control windows leave the socket as the only limit of the client.
const windowBytes = 2 ** 20
const options = { ...tls, allowHTTP1: true, settings: { initialWindowSize: windowBytes } }
const server = createSecureServer(options, async (request, response) => {
  if (request.method === 'GET') {
    response.setHeader('content-type', 'application/x-git-receive-pack-advertisement')
    const refs = line(`${'0'.repeat(40)} capabilities^{}\0report-status\n`)
    return response.end(`${line('# service=git-receive-pack\n')}0000${refs}0000`)
  }
  const body = await buffer(request)
  if (!body.includes('PACK')) return response.end()
  packs.push(body.subarray(body.indexOf('PACK')))
  response.end(`${line('unpack ok\n')}${line('ok refs/heads/main\n')}0000`)
})
server.on('session', session => session.setLocalWindowSize(windowBytes)).listen(4430, '127.0.0.1')

const isIntact = pack => createHash('sha1').update(pack.subarray(0, -20)).digest().equals(pack.subarray(-20))
let intactBytes
for (const version of ['HTTP/1.1', 'HTTP/2']) {
  const push = `-C work -c http.sslVerify=false -c http.version=${version} push https://127.0.0.1:4430 HEAD:refs/heads/main`
  for (let count = 0; count < 20; count++) await promisify(execFile)('git', push.split(' '))
  intactBytes ??= packs[0].length
  const damaged = packs.splice(0).filter(pack => !isIntact(pack))
  const length = damaged.every(pack => pack.length > intactBytes) ? 'too long' : 'not all too long'
  console.log(`${version}: ${damaged.length === 0 ? 'all packs are intact' : `some packs are damaged, and ${length}`}`)
}
server.close()
JS
unshare --map-root-user --net sh -c 'ip link set lo up mtu 1500 && echo 4096 16384 65536 > /proc/sys/net/ipv4/tcp_wmem && node seen.mjs' |
  tee seen.txt
diff seen.txt - <<'END'
HTTP/1.1: all packs are intact
HTTP/2: some packs are damaged, and too long
END
