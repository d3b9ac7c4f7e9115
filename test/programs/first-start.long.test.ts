// A service opens its port, and then migrates. A second start would skip the rest. The variants need no processes: see
// packages/program/test/supervisor and packages/core/test/first-start.slow.test.ts.

import { expect, test } from 'vitest'
import { quickReleaseOptions } from '../fixtures/releases.js'
import { sh, startServingPeer, untilRunsVersion } from './shell-image.js'
import { options, pollOptions, startStack, withHealthCheck, writeStack } from './stacks.js'

const volumes = ['./data:/data']
const stack = (script: string) => ({
  backend: { volumes, command: ['sh', '-c', `httpd -h /www; cd /data; ${script}`] },
  web: { ...withHealthCheck, volumes, ports: ['80'], depends_on: ['backend'] }
})
/** It exits after its work, so that the test need not wait for the period. */
const migration = '[ -e notes ] || { echo half > notes; until [ -e go ]; do sleep 0.1; done; echo whole > notes; }'

test(
  'a migration survives --on-upgrade, a restart and a backup, and begins anew after a kill (R25)',
  options,
  async () => {
    const { author, peer } = await startStack(stack('exec sleep 600'))
    writeStack(author, stack(migration))
    await author.succeed(`release compose.yaml --on-upgrade true --no-wait ${quickReleaseOptions}`)
    await untilRunsVersion(peer, 2)
    await sh(peer, 'touch /data/first-attempt')
    await peer.kill()
    await startServingPeer(peer)
    await peer.until('tries again', ({ host, setAside }) => host.isInFirstStart === true && setAside !== undefined)
    await expect.poll(() => sh(peer, 'ls /data'), pollOptions).toBe('notes')

    expect((await peer.control.restart('backend')).pending).toContain('It restarts later')
    const backup = peer.control.copyForBackup()
    await peer.until('delays the commit', ({ versions }) => versions.at(-1)?.code === 'firstStart')
    await sh(peer, 'touch /data/go')
    await backup
    await peer.until('commits', ({ versions }) => versions.at(-1)?.phase === 'committed')
    expect(await sh(peer, 'cat /data/notes')).toBe('whole')
  }
)
