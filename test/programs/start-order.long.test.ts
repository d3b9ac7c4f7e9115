// Stacks without health checks, which rely on Docker's restarts.

import { expect, test } from 'vitest'
import { quickReleaseOptions } from '../fixtures/releases.js'
import { sh } from './shell-image.js'
import { options, serveAfterScript, startStack, writeStack } from './stacks.js'

test('a migration that fails halfway gets no second start, which would skip it', options, async () => {
  const stack = (version: number) => ({
    db: {},
    web: {
      ports: ['80'],
      volumes: ['./data:/data'],
      depends_on: ['db'],
      ...serveAfterScript(`[ -e /data/${version} ] || { touch /data/${version}; [ ${version} = 1 ] || exit 1; }`)
    }
  })
  const { author, peer } = await startStack(stack(1))
  writeStack(author, stack(2))
  expect(await author.fail(1, `release compose.yaml ${quickReleaseOptions}`)).toContain('ended before it was ready')
  expect(await sh(peer, 'ls /data')).toBe('1')
})
