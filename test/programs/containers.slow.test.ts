// A service behaves as under Docker, at a peer of an ordinary user.

import { execFileSync } from 'node:child_process'
import { readlinkSync, writeFileSync } from 'node:fs'
import { shiftOwners } from '@instar/program'
import { expect, test } from 'vitest'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { findBelow } from '../fixtures/processes.js'
import { quickly } from '../fixtures/releases.js'
import { runs, serve, sh } from './shell-image.js'
import { after, at, authorOfStack, options, patience, startStack, writeStack } from './stacks.js'

test('each service has real users, process 1, a network, and the settings of its file', options, async () => {
  const web = {
    ...{ ports: ['80'], tmpfs: ['/cache:size=2m'], shm_size: '3m', extra_hosts: ['mail:192.0.2.7'], hostname: 'front' },
    ...{ secrets: ['key'], volumes: ['named:/own', './bound:/srv'], healthcheck: { test: 'pidof httpd' } }
  }
  const worker = {
    volumes: ['shown:/srv:ro'],
    user: 'app',
    expose: [80],
    healthcheck: { test: '[ $$(id -u) = 1000 ] && [ $$HOME = /home/app ]' }
  }
  const files = { 'own/': { uid: 1000, mode: 0o750 }, 'own/seed': { uid: 5, gid: 6 }, 'etc/group': 'mail:x:8:app\n' }
  const author = await authorOfStack({ web, worker }, files, {
    volumes: { named: {}, shown: {} },
    secrets: { key: { file: 'key' } }
  })
  writeFileSync(author.path('compose.override.yaml'), 'services: { web: { environment: { MORE: more } } }')
  const create = 'network create --no-passphrase --program compose.yaml'
  expect(await author.succeed(`${create} --dry-run`)).toContain('compose.override.yaml is LEFT OUT')
  expect(await author.succeed(`${create}:compose.override.yaml`)).not.toContain('LEFT OUT')
  const peer = author.network.addPeer('first')
  await startAsOrdinaryUser(peer, { words: ['--http', '0'] })
  await peer.control.changeConfig({ set: { key: 'hush' } })
  await peer.until('serves', ({ served }) => served !== undefined)
  const line = (script: string) => sh(peer, `echo $(${script})`)
  expect(await line('cat /proc/1/comm; hostname; echo $MORE $key; cat /run/secrets/key')).toBe('httpd front more hush')
  expect(await line('stat -c %u:%g:%a /own /own/seed; ls /srv')).toBe('1000:0:750 5:6:644')
  expect(await line(`df -m /cache /dev/shm | awk 'NR > 1 { print $2 }'; grep mail /etc/hosts`)).toBe(
    '2 3 192.0.2.7 mail'
  )
  expect(
    await line(
      at('worker', 'ls /srv; id -G; stat -c %u /own/seed; echo $REMOTE_ADDR; touch /www/x; cat /run/secrets/key')
    )
  ).toMatch(/^sample 1000 8 5 \S*172\.29\.254\.13\d\S* .*Permission denied.*No such file/)
})

test("Docker's volumes keep their owners through adoption, a rollback, a backup and the way out", options, async () => {
  const stack = { web: { ports: ['80'], volumes: ['./db:/db', './data:/data', './inner:/inner'] } }
  const author = await authorOfStack(stack)
  const outside = (script: string) =>
    execFileSync('sh', ['-ec', script], { cwd: author.path('.'), encoding: 'utf8' }).trim()
  const fill =
    'touch closed run nobody; ln -s run link; chown -h 999:7 . run link; chown 65534 nobody; chmod 0 closed; chmod 4750 run; chmod 700 .'
  const look = (...folders: string[]) =>
    `for each in ${folders.join(' ')}; do (cd $each; echo $(stat -c %n:%u:%g:%a . *)); done | uniq`
  const owners = outside(`for each in db data; do (mkdir $each; cd $each; ${fill}); done; ${look('db')}`)
  const ids = { own: 65_534, first: 200_000 }
  const shift = async (way: 'in' | 'out') => {
    outside('ln db/closed data/shared')
    for (const names of [['db', 'data'], ['db']])
      await shiftOwners(
        names.map(name => author.path(name)),
        way,
        [ids, ids]
      )
    outside('rm data/shared')
  }
  const create = 'network create --no-passphrase --keys keys --program compose.yaml --adopt db=db --adopt data=data'
  await expect(author.succeedAsOrdinaryUser(create)).rejects.toThrow('sudo instar service shift-ids in nobody /')
  outside('chown --from=65534:65534 0:0 db/* data/*')
  await shift('in')
  await author.succeedAsOrdinaryUser(create)
  const peer = author.network.addPeer('first')
  await serve(peer)
  const inside = () => sh(peer, look('/db', '/data', '/inner', '/root'))
  const spoil = () => sh(peer, 'for each in /db /data /inner /root; do touch $each/new; chown -R 5 $each; done')
  await sh(peer, `mkdir /root; for each in /inner /root; do cd $each; ${fill}; done`)
  expect(await inside()).toBe(owners)

  // The peer starts its helper again. The new release needs the owners in its rehearsal too.
  process.kill((await findBelow(peer.pid!, `${process.execPath} /`))!, 'SIGKILL')
  writeStack(author, { web: { ...stack.web, ...after('[ "$(stat -c %u /db /data /inner | uniq)" = 999 ] || exit 1') } })
  await author.succeed('release compose.yaml --yes --stable 1h --no-wait')
  await runs(peer, 2)
  await spoil()
  await peer.control.rollBack(2)
  await runs(peer, 1)
  expect(await inside()).toBe(owners)
  await expect.poll(() => author.succeed('peer gc'), patience).not.toContain('EACCES')

  // This name is not valid UTF-8.
  await sh(peer, `cd /db; touch .$(printf '\\344'); chown 33 .$(printf '\\344')`)
  await author.succeedAsOrdinaryUser('peer backup backup.tar.gz')
  expect(outside('tar -xOf backup.tar.gz owners.jsonl')).toContain('"/run",999,7,')
  await spoil()
  await peer.stop()
  await author.succeedAsOrdinaryUser('peer restore backup.tar.gz --yes')
  await serve(peer)
  expect(await inside()).toBe(owners)
  expect(await sh(peer, `stat -c %u /db/.$(printf '\\344')`)).toBe('33')
  await peer.stop()
  await shift('out')
  expect(outside(look('db', 'data'))).toBe(owners)
})

test(
  'a release waits for each grant, which lasts, and its rehearsal gets neither network nor device',
  options,
  async () => {
    const web = { ports: ['80'], volumes: ['./data:/data'] }
    const { author, peer } = await startStack({ web })
    const probe = {
      ...{ network_mode: 'host', devices: ['/dev/zero:/dev/sensor'], volumes: web.volumes },
      command: ['sh', '-c', 'head -c 1 /dev/sensor && readlink /proc/self/ns/net > /data/net && exec sleep 600'],
      healthcheck: { test: 'test -s /data/net' }
    }
    const addLink = 'ip link add lan type bridge && echo added'
    expect(await sh(peer, addLink)).toContain('not permitted')
    writeStack(author, { web: { ...web, cap_add: ['NET_ADMIN', 'CHOWN'] }, probe })
    await author.succeed(`release compose.yaml ${quickly} --no-wait`)
    expect(await author.fail(2, 'service config --set grant.probe.network=no')).toContain('can only be yes')
    expect(await author.succeed('service grant list')).toMatch(/probe +\/dev\/zero +no +v2/)
    for (const grant of ['web NET_ADMIN', 'probe network', 'probe /dev/zero']) {
      await expect
        .poll(async () => (await peer.status()).problems.join(), patience)
        .toContain(`instar service grant add ${grant}`)
      await author.succeed(`service grant add ${grant}`)
    }
    await runs(peer, 2)
    expect(await author.fail(2, 'service grant remove probe network')).toContain('first run `instar peer stop`')
    expect(await sh(peer, `${addLink}; cat /data/net`)).toBe(`added\n${readlinkSync('/proc/self/ns/net')}`)
    expect(await author.succeed(`release compose.yaml ${quickly}`)).toContain('The rehearsal was skipped')
  }
)
