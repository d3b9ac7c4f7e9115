import { expect, test } from 'vitest'
import { quickReleaseOptions } from '../fixtures/releases.js'
import { sh, startServingPeer, untilRunsVersion } from './shell-image.js'
import {
  options,
  pollOptions,
  scriptAtService,
  serveAfterScript,
  startStack,
  withHealthCheck,
  writeStack
} from './stacks.js'

test('only the service that ended starts again, and an upgrade waits for the port of a slow one', options, async () => {
  const stack = (version: number) => ({
    web: {
      ...serveAfterScript(`echo ${version} >> /data/web; ${scriptAtService('db', 'true')} || exit 1`),
      ports: ['80'],
      volumes: ['./data:/data']
    },
    db: { ...serveAfterScript(`echo ${version} >> /data/db; sleep 2`), volumes: ['./data:/data'] }
  })
  const { author, peer } = await startStack(stack(1))
  writeStack(author, stack(2))
  await author.succeed(`release compose.yaml ${quickReleaseOptions} --no-wait`)
  await untilRunsVersion(peer, 2)
  expect(await sh(peer, 'echo $(cat /data/db), $(uniq /data/web), $(grep -c 2 /data/web)')).toBe('1 2, 1 2, 1')
})

test('the exit code 0 is a failure only with `restart: always`', options, async () => {
  const job = (name: string) => ({
    ...serveAfterScript(`echo >> /data/${name}; until rm /data/end-${name}; do sleep 0.1; done 2> /dev/null; exit 0`),
    volumes: ['./data:/data']
  })
  const { peer } = await startStack({
    web: { ports: ['80'], volumes: ['./data:/data'] },
    early: { command: ['true'] },
    once: job('once'),
    again: { ...job('again'), restart: 'always' }
  })
  await sh(peer, 'cd /data; touch end-once; while [ -e end-once ]; do sleep 0.1; done; touch end-again')
  await expect.poll(() => sh(peer, 'wc -l < /data/again'), pollOptions).toBe('2')
  expect(await sh(peer, 'wc -l < /data/once')).toBe('1')
})

test('an unchanged service gets one start too if it depends on a changed one', options, async () => {
  const volumes = ['./data:/data']
  const stack = (version: number) => ({
    code: { command: ['sh', '-c', `echo ${version} > /data/code`], volumes },
    cron: { command: ['sleep', '600'] },
    web: {
      ports: ['80'],
      volumes,
      depends_on: { code: { condition: 'service_completed_successfully' } },
      ...serveAfterScript('v=$(cat /data/code); [ -e /data/$v ] || { touch /data/$v; [ $v = 1 ] || exit 1; }')
    }
  })
  const { author, peer } = await startStack(stack(1))
  writeStack(author, stack(2))
  expect(await author.fail(1, `release compose.yaml ${quickReleaseOptions}`)).toContain('ended before it was ready')
  expect(await sh(peer, 'echo $(ls /data)')).toBe('1 code')
})

test.for([
  ['a worker', ''],
  ['a server with an open port', 'httpd -h /www;']
])('a migration that fails after the start of %s fails the trial', options, async ([, server]) => {
  const migration = '[ -e /data/begun ] || { touch /data/begun; until [ -e /data/fail ]; do sleep 0.1; done; exit 1; }'
  const stack = (script: string) => ({
    web: { ports: ['80'], volumes: ['./data:/data'] },
    worker: { command: ['sh', '-c', `${server} ${script}; sleep 600`], volumes: ['./data:/data'] }
  })
  const { author, peer } = await startStack(stack('true'))
  writeStack(author, stack(migration))
  await author.succeed('release compose.yaml --yes --stable 1h --no-wait')
  await untilRunsVersion(peer, 2)
  await sh(peer, 'touch /data/fail')
  await untilRunsVersion(peer, 1)
  expect(await sh(peer, 'ls /data')).toBe('')
})

test('a service opens the port of another one, whose network it shares', options, async () => {
  const { peer } = await startStack({
    vpn: { command: ['sleep', '600'], ports: ['80'] },
    web: { network_mode: 'service:vpn' }
  })
  expect(await sh(peer, 'cat /proc/1/comm')).toBe('httpd')
})

test('a further port may stay closed, until it has been open under the old release', options, async () => {
  const stack = (script: string) => ({ web: { ...withHealthCheck, ...serveAfterScript(script), ports: ['80', '443'] } })
  const { author, peer } = await startStack(stack('true'))
  const warnings = async () => (await peer.status()).warnings?.join() ?? ''
  expect(await warnings()).toContain('has not opened port 443')
  writeStack(author, stack('[ ! -e /certificate ] || httpd -p 443 -h /www'))
  await author.succeed(`release compose.yaml ${quickReleaseOptions}`)
  await sh(peer, 'touch /certificate; httpd -p 443 -h /www')
  await expect.poll(warnings, pollOptions).not.toContain('port 443')
  writeStack(author, stack('true'))
  expect(await author.fail(1, `release compose.yaml --start-timeout 5s ${quickReleaseOptions}`)).toMatch(
    /port 443.*no connection/
  )
})

test(
  'a stop of the peer waits for a first start, so that the next start sets nothing aside (R25)',
  options,
  async () => {
    const stack = (script: string) => ({
      web: { ...serveAfterScript(script), ports: ['80'], volumes: ['./data:/data'] }
    })
    const { author, peer } = await startStack(stack('true'))
    writeStack(author, stack(': changed'))
    await author.succeed(`release compose.yaml --start-timeout 10s --no-wait ${quickReleaseOptions}`)
    await untilRunsVersion(peer, 2)
    await sh(peer, 'touch /data/note')
    await peer.stop()
    await startServingPeer(peer)
    await peer.until('commits', ({ versions }) => versions.at(-1)?.phase === 'committed')
    expect(await sh(peer, 'ls /data')).toBe('note')
  }
)
