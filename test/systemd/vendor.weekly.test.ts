// Runs docs/start/vendor.md on three servers with a real systemd. The steps share these servers, so they form one test.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { expect, test } from 'vitest'
import { createBusyboxLayer, createNodeLayer, writeImage } from '../fixtures/images.js'
import { DebianServer, needsDebian } from '../fixtures/lab/debian.js'
import { createLab } from '../fixtures/lab/lab.js'
import { extractShownCommands } from '../fixtures/terminal.js'
import { createHome, run } from '../releases/home.js'
import { clone } from '../releases/installation.js'
import { buildUpdateArchive, bundledNodePath, laterRelease } from '../releases/updates.js'

const page = readFileSync(join(clone, 'docs/start/vendor.md'), 'utf8')
const [ofVendor = [], ofCustomer = [], ofRelease = []] = page
  .split(/^## /m)
  .slice(1)
  .map(section => extractShownCommands(section).map(({ command }) => command))

const invitationFile = /\w+\.txt/.exec(ofVendor.join())![0]
const [passphrase, password] = ['seven tall green bottles', 'not-for-the-journal']
const patience = { timeout: 300_000, interval: 1000 }
const quickly = '--probation 0s --stable 1s'

interface Servers {
  readonly vendor: DebianServer
  /** Follows the channel `stable`, and has answered at a terminal. */
  readonly first: DebianServer
  /** Follows the channel `beta`, approves each release, and takes updates of Instar. */
  readonly second: DebianServer
}

test(
  'a vendor installs, upgrades and removes two customers under systemd',
  { ...needsDebian('busybox'), timeout: 1_800_000 },
  async () => {
    const servers = await bootServers()
    for (const step of [
      install,
      inspect,
      releaseBeta,
      rebootInTrial,
      fail,
      operate,
      updateInstar,
      uninstall,
      adoptFromDocker
    ]) {
      console.log(`${new Date().toISOString()} ${step.name}`)
      await step(servers).catch(async (thrown: unknown) => {
        for (const each of [servers.vendor, servers.first, servers.second])
          console.log((await each.try('sudo journalctl -u instar -n 40; sudo instar status')).out)
        throw thrown
      })
    }
  }
)

async function bootServers(): Promise<Servers> {
  const [home, lab] = [await createHome(), await createLab()]
  const script = `import { packServer } from ${JSON.stringify(join(clone, 'scripts/pack-server.mjs'))}
    console.log(packServer(process.cwd(), []))`
  const archive = (await run(process.execPath, ['--input-type=module', '--eval', script], { cwd: home })).stdout.trim()
  const machines = [await lab.addServer('updates.example.org'), await lab.addServer(), await lab.addServer()]
  const [vendor, first, second] = (await Promise.all(
    ['vendor', 'first', 'second'].map((name, i) => DebianServer.boot(machines[i]!, name))
  )) as [DebianServer, DebianServer, DebianServer]
  for (const each of [vendor, first, second]) each.upload(join(home, archive), `instar-${instarVersion}-linux-x64.tgz`)
  for (const release of ['1.0', '1.1', '1.2', 'broken']) vendor.upload(await writeShop(home, release))
  writeFileSync(join(home, 'passphrase'), passphrase)
  vendor.upload(join(home, 'passphrase'))
  await vendor.sh('sudo chmod 600 passphrase')
  return { vendor, first, second }
}

/** The product. It answers with its release, with the release that first wrote its data, and with its password. */
async function writeShop(home: string, release: string): Promise<string> {
  const start = `#!/bin/sh
    echo "<0>shop ${release} starts with $ADMIN_PASSWORD"
    [ ${release} != broken ] || [ -n "$INSTAR_REHEARSAL" ] || { echo 'the table orders is missing' >&2; exit 1; }
    [ -e /data/since ] || echo ${release} > /data/since
    echo ${release} $(cat /data/since) $ADMIN_PASSWORD $(grep -c eth0 /proc/net/dev) > /www/index.html
    chown app /data /data/since; chmod 700 /data; [ ! -e /bin/node ] || su app -c 'node /udp.js' &
    trap exit TERM; httpd -u app -p 80 -h /www; sleep 9999 & wait`
  const udp = `s = require('dgram').createSocket('udp4', (_, to) => s.send('pong', to.port, to.address)).bind(53)`
  const path = join(home, `shop-${release}.tar`)
  await writeImage(path, {
    layers: [
      createBusyboxLayer(),
      { start, 'www/': {}, ...(release === '1.2' && { ...createNodeLayer(), 'udp.js': udp }) }
    ],
    config: {
      Cmd: ['/start'],
      ExposedPorts: { '80/tcp': {} },
      Volumes: { '/data': {} },
      Healthcheck: { Test: ['CMD', 'pidof', 'httpd'] }
    }
  })
  return path
}

const shopAt = (server: DebianServer, port = 8080) => server.sh(`curl -fsS 127.0.0.1:${port}`)
/** The last word shows that pasta has connected the image's network. */
const shop = (release: string) => `${release} 1.0 ${password} 1`
const journalOf = (server: DebianServer, options = '') => server.sh(`sudo journalctl -q -u instar -o cat ${options}`)
const statusOf = async (server: DebianServer) => JSON.parse(await server.sh('sudo instar status --json')) as PeerStatus
const sign = ({ vendor }: Servers, command: string) => vendor.sh(`${command} --yes --passphrase-file passphrase`)

async function untilPhase(server: DebianServer, version: number, phase: string): Promise<void> {
  const look = async () => (await statusOf(server)).versions.find(each => each.version === version)?.phase
  await expect.poll(look, patience).toBe(phase)
}

async function install({ vendor, first, second }: Servers): Promise<void> {
  const [unpack = '', create = '', printTicket = ''] = ofVendor
  await vendor.sh(unpack)
  const created = await vendor.type(create, [
    ['New passphrase', passphrase],
    ['Repeat', passphrase]
  ])
  expect(created).toMatchObject({ code: 0, out: expect.stringContaining('The peer vendor runs.') as string })
  expect(await vendor.type(printTicket, [['Passphrase', passphrase]])).toMatchObject({ code: 0 })
  const ticket = await vendor.sh(`cat ${invitationFile}`)

  expect(ofCustomer).toHaveLength(4)
  const [packages = '', unpackToo = '', asking = '', unattended = ''] = ofCustomer
  for (const each of [first, second]) await each.sh(`${packages}; umask 077; ${unpackToo}`)
  const joined = await first.type(asking, [
    ['Invitation or ticket: ', ticket],
    ['[y/N]', 'y'],
    ['ADMIN_PASSWORD: ', password]
  ])
  expect(joined.out).toContain('The peer first serves version 1 at http://127.0.0.1:8080')
  expect(joined.code).toBe(0)
  for (const secret of [password, ticket.slice(-20)]) expect(joined.out).not.toContain(secret)
  expect(await shopAt(first)).toBe(shop('1.0'))

  await second.sh(`echo ${ticket} > ${invitationFile}; echo ADMIN_PASSWORD=${password} > shop.env`)
  expect(await second.sh(`${unattended} --dry-run`)).toContain('create the user instar')
  expect(await second.try('id instar || ls -d /opt/instar* || ls /var/lib/instar')).toMatchObject({ code: 2 })
  const refusal = (without: RegExp) => second.try(unattended.replace(without, ''))
  const failing = (code: number, words: string) => ({ code, out: expect.stringContaining(words) as string })
  expect(await refusal(/^sudo /)).toMatchObject(failing(4, 'with sudo'))
  expect(await refusal(/--allow-programs --file \S+/)).toMatchObject(failing(2, 'peer start --allow-programs'))
  expect(await refusal(/--file \S+/)).toMatchObject(failing(2, 'needs the values ADMIN_PASSWORD'))
  await second.sh(unattended)
  expect(await shopAt(second)).toBe(shop('1.0'))
  await expect
    .poll(async () => (await statusOf(vendor)).peers.map(each => each.name).sort(), patience)
    .toEqual(['first', 'second'])
}

async function inspect({ first }: Servers): Promise<void> {
  const [, exposure] = /exposure level.*: ([\d.]+)/.exec(await first.sh('systemd-analyze security instar')) ?? []
  console.log(`systemd-analyze security: ${exposure}`)
  expect(Number(exposure)).toBeLessThanOrEqual(4.5)
  expect((await statusOf(first)).warnings).toBeUndefined()
  expect(await first.sh('stat -c "%U %a" /var/lib/instar /opt/instar')).toBe('instar 700\nroot 755')
  expect(Number(await first.sh('sudo stat -c %u /var/lib/instar/state/data/since'))).toBeGreaterThan(100_000)
  const visible = await first.sh('ls /run; systemctl show instar; cat /proc/[0-9]*/cmdline || true')
  for (const secret of ['instar-start', password]) expect(visible).not.toContain(secret)
  const journal = await journalOf(first, '-p info..info')
  expect(journal).toContain('program v1: <0>shop 1.0 starts with [ADMIN_PASSWORD]')
  expect(journal).not.toContain(password)

  await first.sh('sudo systemctl stop instar')
  const since = await first.sh('date +%s.%6N')
  await first.sh(`sudo systemctl start instar; ${answers}`)
  await expect.poll(() => shopAt(first), patience).toBe(shop('1.0'))
  expect(await journalOf(first, `-p warning --since @${since}`)).toMatch(/^With --http-public.*$/)
  expect(await first.try('instar status')).toMatchObject({ code: 4, out: expect.stringContaining('sudo') as string })
}

/** Asks the peer without the time that `instar` takes to start. */
const answers =
  'sudo curl -fsS -H @/var/lib/instar/control.auth --unix-socket /var/lib/instar/control.sock http://localhost/v1/status'

async function releaseBeta(servers: Servers): Promise<void> {
  const { first, second } = servers
  const [release = '', approve = '', promote = ''] = ofRelease
  await sign(servers, `${release} ${quickly}`)
  await expect.poll(() => second.sh('sudo instar status'), patience).toContain('approve')
  expect(await shopAt(second)).toBe(shop('1.0'))
  await second.sh(approve)
  await untilPhase(second, 2, 'committed')
  expect([await shopAt(first), await shopAt(second)]).toEqual([shop('1.0'), shop('1.1')])
  await sign(servers, `${promote} ${quickly}`)
  await expect.poll(() => shopAt(first), patience).toBe(shop('1.1'))
}

async function rebootInTrial(servers: Servers): Promise<void> {
  const { first, vendor } = servers
  await sign(
    servers,
    'sudo instar release shop-1.2.tar --endpoint port:http:80 --endpoint dns:udp:53 --probation 0s --stable 40s --no-wait'
  )
  const { newest } = await statusOf(vendor)
  await untilPhase(first, newest, 'trial')
  await first.sh(`sudo sed -i '/^ExecStart=/i ExecStartPre=sleep 3' /lib/systemd/system/postgresql@.service`)
  await first.reboot()
  expect((await statusOf(first)).versions.at(-1)).toMatchObject({ version: newest, phase: 'trial' })
  const time = async (unit: string, of: string) => Number(await first.sh(`systemctl show -P ${of}Monotonic ${unit}`))
  const database = await time('postgresql@15-main', 'ActiveEnterTimestamp')
  expect(database).toBeGreaterThan(0)
  expect(await time('instar', 'InactiveExitTimestamp')).toBeGreaterThan(database)
  await untilPhase(first, newest, 'committed')
  expect(await shopAt(first)).toBe(shop('1.2'))
}

async function fail(servers: Servers): Promise<void> {
  const { first, vendor } = servers
  await sign(servers, `sudo instar release shop-broken.tar ${quickly} --no-wait`)
  const { newest } = await statusOf(vendor)
  await expect.poll(() => journalOf(first, '-p warning'), patience).toContain(`Version ${newest} does not work here`)
  expect(await journalOf(first)).toContain(`program v${newest}: the table orders is missing`)
  await expect.poll(() => vendor.sh('sudo instar why first'), patience).toContain('the table orders is missing')
  await expect.poll(() => shopAt(first), patience).toBe(shop('1.2'))
}

async function operate({ first, vendor }: Servers): Promise<void> {
  // PostgreSQL has this port.
  expect(await first.try('sudo instar peer start --http 5432')).toMatchObject({
    code: 1,
    out: expect.stringMatching(/does not start.*5432.*PortInUse/) as string
  })
  await first.sh('sudo instar peer start --http 80 --http-public')
  expect(await shopAt(first, 80)).toBe(shop('1.2'))

  await first.sh('sudo instar service config --set endpoint.dns=53')
  const ask = `timeout 5 bash -c 'exec 3<> /dev/udp/127.0.0.1/53; echo >&3; head -c 4 <&3'`
  await expect.poll(() => first.sh(ask), patience).toBe('pong')

  // The peer's user cannot read the home of root.
  await first.sh('sudo instar peer backup ~root/peer.tar.gz; sudo instar peer stop')
  await first.sh('echo changed | sudo instar service config --set ADMIN_PASSWORD')
  await first.sh('sudo instar peer restore ~root/peer.tar.gz --yes')
  expect(await first.sh('sudo find /var/lib/instar -user root')).toBe('')
  await first.sh('sudo instar peer start')
  expect(await shopAt(first, 80)).toBe(shop('1.2'))

  await vendor.sh(`sudo sh -c 'install -d -o instar -m 700 /etc/online
    install -o instar -m 600 .instar-keys/snapshot-* .instar-keys/timestamp-* /etc/online
    install -o instar -m 600 passphrase /etc/online.secret'
    sudo instar peer start --online-keys /etc/online --passphrase-file /etc/online.secret; sudo instar peer start`)
  expect((await statusOf(vendor)).trust.renewal).toBeDefined()
}

async function updateInstar(servers: Servers): Promise<void> {
  const { vendor, second } = servers
  second.upload(join(clone, 'packages/cli/test/launcher-0.2.0.sh'))
  await second.sh('cd /opt/instar/packages/cli/bin; sudo cp ~/launcher-0.2.0.sh launcher.sh')
  const release = laterRelease(0, 1)
  vendor.upload(await buildUpdateArchive(release, `/opt/instar/${bundledNodePath}`), 'update.tgz')
  await sign(servers, 'sudo instar release --instar update.tgz --stable 1s --no-wait')
  const { newest } = await statusOf(vendor)
  await expect.poll(() => second.sh(`sudo instar peer approve ${newest}`), patience).toBeDefined()
  await expect.poll(() => second.sh('sudo cat /var/lib/instar/launcher/current'), patience).toContain(release)
  expect(await second.sh('systemctl show -P NRestarts instar')).toBe('0')

  expect(await second.sh(`sudo systemctl restart instar; ${answers}`)).toContain(`"instar":"${release}"`)
  // This copies the archive again, with its launcher.
  await second.sh(`sudo instar/bin/instar join --http 8081 --http-public < ${invitationFile}`)
  expect(await shopAt(second, 8081)).toBe(shop('1.1'))
  expect(await statusOf(second)).toMatchObject({ instar: release })

  // Without a unit, root must not start the delivered code.
  expect(await second.try('sudo instar peer uninstall; sudo instar peer start --data /var/lib/instar')).toMatchObject({
    code: 4
  })
  expect(await second.sh('sudo find /var/lib/instar -user root')).toBe('')
}

async function uninstall({ first }: Servers): Promise<void> {
  const { peer } = await statusOf(first)
  await first.sh('sudo instar peer uninstall --dry-run; systemctl is-active instar')
  expect(await first.sh('sudo instar peer uninstall')).toContain('stays in /var/lib/instar')
  expect(await first.sh('sudo instar peer uninstall')).toContain('No peer is installed')
  expect(await first.sh('find /etc/systemd -name "instar*"; find /proc -maxdepth 1 -user instar')).toBe('')
  await first.sh('sudo instar peer start --install')
  expect(await shopAt(first, 80)).toBe(shop('1.2'))

  // A new machine has only the archive and the backup.
  await first.sh('sudo instar peer uninstall; sudo userdel instar; sudo rm -r /var/lib/instar /opt/instar')
  await first.sh('sudo useradd --system other; sudo instar/bin/instar peer restore ~root/peer.tar.gz --install --yes')
  expect(await statusOf(first)).toMatchObject({ peer })
  expect(await shopAt(first, 80)).toBe(shop('1.2'))
}

async function adoptFromDocker({ vendor }: Servers): Promise<void> {
  await vendor.sh(`sudo instar peer uninstall; sudo userdel instar; sudo rm -r /var/lib/instar .instar-keys
    sudo sh -c 'mkdir -m 700 /srv/shop; echo docker > /srv/shop/since; touch /srv/shop/own; chown -R 70:71 /srv/shop'`)
  const create = 'sudo instar network create --install --no-passphrase --program shop-1.0.tar --adopt /srv/shop'
  const [, shift = 'false'] = /`(.*)`/.exec((await vendor.try(create)).out) ?? []
  const [, undo = 'false'] = /To undo it: (.*)/.exec(await vendor.sh(shift)) ?? []
  await vendor.sh(`${create}; sudo instar peer start --http 8080 --http-public`)
  expect(await shopAt(vendor)).toBe('1.0 docker 1')
  await vendor.sh(
    'sudo instar peer backup backup.tar; sudo instar peer stop; sudo instar peer restore backup.tar --yes'
  )
  await vendor.sh('sudo instar service grant add main /dev/full --in-advance; sudo instar peer start')
  expect(await vendor.sh('systemctl show -P DeviceAllow instar')).toContain('/dev/full rw')
  await vendor.sh(`sudo instar peer uninstall; ${undo}`)
  expect(await vendor.sh('sudo stat -c %u:%g /srv/shop/own')).toBe('70:71')
}
