// A container image whose web server runs the body of each request as a shell script.

import type { LocalPeer } from '@instar/cli/testing'
import { createBusyboxLayer, writeImage, type Layer } from '../fixtures/images.js'
import { needs } from '../fixtures/needs.js'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import type { AuthorWorkspace } from '../fixtures/releases.js'

/** The Vitest options of a test that runs a container image. */
export const options = needs('bubblewrap', 'busybox', 'crun', 'pasta')

const startScript = `#!/bin/sh
echo starting > /dev/stdout || exit
trap 'echo -n $(cat /name) >> /data/stops; exit' USR1
[ -z "$INSTAR_REHEARSAL" ] || echo rehearsed >> /srv/note
httpd -p 80 -h /www; httpd -p 28123 -h /www; touch /tmp/up; sleep 600 & wait`

/** Writes `<name>.tar`. The image listens on port 80, and also on a port that it does not declare. */
export function writeShellImage(
  author: AuthorWorkspace,
  name: string,
  more: Layer = {},
  config: object = {}
): Promise<string> {
  const shell = '#!/bin/sh\nprintf "content-type: text/plain\\r\\n\\r\\n"; head -c "$CONTENT_LENGTH" | sh 2>&1'
  return writeImage(author.path(`${name}.tar`), {
    layers: [
      createBusyboxLayer(),
      { name, start: startScript, 'srv/sample': 'sample', 'www/cgi-bin/sh': shell, ...more }
    ],
    config: {
      Cmd: ['/start'],
      WorkingDir: '/srv',
      StopSignal: 'SIGUSR1',
      ExposedPorts: { '80/tcp': {} },
      Volumes: { '/data': {} },
      Healthcheck: { Test: ['CMD', 'test', '-e', '/tmp/up'] },
      ...config
    }
  })
}

/** Runs a script in the image, and returns its output. */
export async function sh(peer: LocalPeer, body: string): Promise<string> {
  return (await (await fetch(new URL('/cgi-bin/sh', peer.httpUrl), { method: 'POST', body })).text()).trim()
}

/** Starts a peer as the ordinary user, and waits until it serves. */
export async function startServingPeer(peer: LocalPeer, ...words: string[]): Promise<void> {
  await startAsOrdinaryUser(peer, { words: ['--http', '0', ...words] })
  await peer.until('serves', ({ served }) => served !== undefined)
}

/** Waits until a peer runs this version. */
export const untilRunsVersion = (peer: LocalPeer, version: number) =>
  peer.until(`runs version ${version}`, ({ running }) => running.version === version)

/** A script that prints the image's name, the files in /srv, and the note files in the image's root and in its volume. */
export const inspectionScript = 'cat /name; echo; ls /srv; cat /srv/note /data/note 2> /dev/null'
