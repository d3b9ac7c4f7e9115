// A service behaves as under Docker, at a peer of an ordinary user.

import { readlinkSync, writeFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { quickReleaseOptions } from '../fixtures/releases.js'
import { sh, startServingPeer, untilRunsVersion } from './shell-image.js'
import {
  createStackWorkspace,
  options,
  pollOptions,
  scriptAtService,
  startStack,
  withHealthCheck,
  writeStack
} from './stacks.js'

test('each service has real users, process 1, a network, and the settings of its file', options, async () => {
  const web = {
    ports: ['80'],
    tmpfs: ['/cache:size=2m'],
    shm_size: '3m',
    extra_hosts: ['mail:192.0.2.7'],
    hostname: 'front',
    secrets: ['key'],
    volumes: ['named:/own', './bound:/srv', './media:/media'],
    healthcheck: { test: 'pidof httpd' }
  }
  const worker = {
    volumes: ['shown:/srv:ro', './media/new/in:/in'],
    user: 'app',
    expose: [80],
    healthcheck: { test: '[ $$(id -u) = 1000 ] && [ $$HOME = /home/app ]' }
  }
  const files = { 'own/': { uid: 1000, mode: 0o750 }, 'own/seed': { uid: 5, gid: 6 }, 'etc/group': 'mail:x:8:app\n' }
  const author = await createStackWorkspace({ web, worker }, files, {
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
      scriptAtService(
        'worker',
        'ls /srv; id -G; stat -c %u /own/seed; echo $REMOTE_ADDR; touch /www/x; cat /run/secrets/key'
      )
    )
  ).toMatch(/^sample 1000 8 5 \S*172\.29\.254\.13\d\S* .*Permission denied.*No such file/)

  expect(await line(`${scriptAtService('worker', 'echo film > /in/a')}; cat /media/new/in/a`)).toBe('film')
  // The link leads to a volume that the worker does not mount.
  await sh(peer, 'mkdir /own/in; mv /media/new /media/old; ln -s ../../named/data /media/new')
  const restart = author.run('restart worker')
  await expect.poll(() => author.succeed('log worker'), pollOptions).toContain('new is a link or a file')
  await restart
})

test(
  'a service and its check are hardened, it reaches only its networks, and the status names its unenforced limits',
  options,
  async () => {
    const isHardened = 'grep -q "CapBnd:.0*20$$" /proc/self/status && ! touch /tmp/x'
    const web = {
      ports: ['80'],
      networks: ['default', 'back'],
      volumes: ['./data:/data'],
      healthcheck: { test: isHardened },
      read_only: true,
      cap_drop: ['ALL'],
      cap_add: ['KILL'],
      mem_limit: '64m',
      working_dir: '/new'
    }
    const db = { ports: ['5432:80'], networks: { back: { aliases: ['store'] } }, cap_drop: ['ALL'] }
    const author = await createStackWorkspace(
      { web, db, proxy: { expose: [80] } },
      {},
      { networks: { back: { internal: true } } }
    )
    await author.succeed('network create --no-passphrase --program compose.yaml')
    const peer = author.network.addPeer('first')
    await startServingPeer(peer)
    expect(await sh(peer, 'touch /data/x /x; grep CapEff /proc/1/status')).toMatch(
      /^touch: \/x: Read-only file system\nCapEff:\t0+20$/
    )
    expect(await sh(peer, scriptAtService('store', 'touch /x /srv/x && echo >> /srv/sample && echo written'))).toBe(
      'written'
    )
    const routes = 'ip route | grep -c default; grep -c 172.29 /etc/resolv.conf'
    expect(await sh(peer, `echo $(${routes}; ${scriptAtService('store', routes)})`)).toBe('1 1 0 0')
    const address = await sh(peer, `awk '$2 == "db" { print $1 }' /etc/hosts`)
    const probe = `grep -cw db /etc/hosts; nc -w 1 ${address} 80 -e echo 2> /dev/null; echo $?`
    expect(await sh(peer, `echo $(${probe}; ${scriptAtService('proxy', probe)})`)).toBe('1 0 0 1')
    await expect
      .poll(async () => (await peer.status()).warnings?.join(), pollOptions)
      .toMatch(/NOT enforced, because .*: mem_limit \(web\)\./)
  }
)

test(
  'a release waits for each grant, which lasts, and its rehearsal gets neither network nor device',
  options,
  async () => {
    const web = { ...withHealthCheck, ports: ['80'], volumes: ['./data:/data'] }
    const { author, peer } = await startStack({ web })
    const probe = {
      network_mode: 'host',
      devices: ['/dev/zero:/dev/sensor'],
      volumes: web.volumes,
      command: ['sh', '-c', 'head -c 1 /dev/sensor && readlink /proc/self/ns/net > /data/net && exec sleep 600'],
      healthcheck: { test: 'test -s /data/net' }
    }
    const addLink = 'ip link add lan type bridge && echo added'
    expect(await sh(peer, addLink)).toContain('not permitted')
    writeStack(author, { web: { ...web, cap_add: ['NET_ADMIN', 'CHOWN'] }, probe })
    await author.succeed(`release compose.yaml ${quickReleaseOptions} --no-wait`)
    expect(await author.fail(2, 'service config --set grant.probe.network=no')).toContain('can only be yes')
    expect(await author.succeed('service grant list')).toMatch(/probe +\/dev\/zero +no +v2/)
    for (const grant of ['web NET_ADMIN', 'probe network', 'probe /dev/zero']) {
      await expect
        .poll(async () => (await peer.status()).problems.join(), pollOptions)
        .toContain(`instar service grant add ${grant}`)
      await author.succeed(`service grant add ${grant}`)
    }
    await peer.until('has no verdict', ({ versions }) => /network or devices/.test(versions.at(-1)?.doubt ?? ''))
    await peer.control.approve(2)
    await untilRunsVersion(peer, 2)
    expect(await author.fail(2, 'service grant remove probe network')).toContain('first run `instar peer stop`')
    expect(await sh(peer, `${addLink}; cat /data/net`)).toBe(`added\n${readlinkSync('/proc/self/ns/net')}`)
    expect(await author.succeed(`release compose.yaml ${quickReleaseOptions}`)).toMatch(
      /The rehearsal was skipped[^]*Not tested: \S+ skipped the rehearsal, because /
    )
    expect(await author.succeed('status')).toContain('nothing was replayed, because ')
  }
)
