import { mkdirSync, rmdirSync } from 'node:fs'
import { expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { sh, untilRunsVersion } from './shell-image.js'
import { options, pollOptions, startStack, withHealthCheck, writeStack } from './stacks.js'

test('a backup or a restart that could not bring the stack back stops nothing (R27)', options, async () => {
  const { author, peer } = await startStack({ web: { ports: ['80'], tmpfs: ['/memory'] }, indexer: {} })
  mkdirSync(author.path('photos'))
  await author.succeed(`service mount add ${author.path('photos')} /photos --process indexer`)
  await sh(peer, 'touch /memory/unbroken')
  rmdirSync(author.path('photos'))
  await expect(peer.control.copyForBackup()).rejects.toThrow('The mount at /photos cannot be used')
  expect(await author.fail(1, 'restart')).toMatch(/^instar: The mount at \/photos cannot be used/)
  expect(await sh(peer, 'ls /memory')).toBe('unbroken')
})

test('a rollback takes back a port that the bad release holds (R27)', options, async () => {
  const [web, port] = [{ ...withHealthCheck, ports: ['80'] }, await reserveFreePort()]
  const { author, peer } = await startStack({ web, admin: { ports: ['81:80'] } })
  await author.succeed(`service endpoint pin port_80_admin ${port}`)
  const script = `until httpd -p 127.0.0.1:${port} -h /www; do sleep 0.1; done; exec sleep 600`
  writeStack(author, { web, squatter: { network_mode: 'host', command: ['sh', '-c', script] } })
  await author.succeed('release compose.yaml --yes --stable 1h --no-wait')
  await author.succeed('service grant add squatter network')
  await untilRunsVersion(peer, 2)
  await expect.poll(async () => (await fetch(`http://127.0.0.1:${port}`)).status, pollOptions).toBe(404)
  await peer.control.rollBack(2)
  await untilRunsVersion(peer, 1)
  expect(await sh(peer, 'echo back')).toBe('back')
})
