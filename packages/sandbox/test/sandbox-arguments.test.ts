import { dataPaths } from '@instar/disk'
import { describe, expect, it } from 'vitest'
import { systemPath } from '../src/executables.js'
import type { MachineInfo } from '../src/machine.js'
import type { SharedNamespaces } from '../src/namespaces.js'
import { buildSingleUserSeccompFilter } from '../src/one-user/faked-root.js'
import {
  buildContainerExecLaunchPlan,
  buildSandboxConfig,
  buildSandboxFileSystemView,
  buildSandboxLaunchPlan
} from '../src/sandbox-arguments.js'
import type { SandboxAccess, SandboxConfig, ServiceCommand } from '../src/service-command.js'
import { createMachine, groupArgumentsByOption, rootUserImage } from './fake-machine.js'

const sandbox: SandboxConfig = {
  bubblewrap: ['setpriv', '--', '/bin/bwrap'],
  system: ['/usr'],
  read: ['/photos', '/missing'],
  write: ['/uploads', '/missing'],
  granted: ['/photos', '/uploads', '/missing'],
  home: '/peer/home',
  hide: ['/peer'],
  hostile: ['/uploads']
}
const namespaces = {
  toEnterPrefix: network => [network === 'machine' ? 'enter-mounts' : 'enter-all'],
  pathOfRoot: name => `/ns/${name}`,
  pathOfFile: name => `/ns/${name}`,
  pathOfStagingFolder: () => '/ns/stage',
  toOutsidePath: path => `/proc/0/root${path}`
} as SharedNamespaces
const container = { network: namespaces, files: {} }
const command: ServiceCommand = { argv: ['serve'], env: {}, stdio: ['ignore', 'pipe', 'pipe'] }

const decode = (bytes?: Buffer) => groupArgumentsByOption(String(bytes).split('\0').slice(0, -1))

function launch(parts: Partial<ServiceCommand>, facts: Partial<MachineInfo> = {}, isBlocked = false) {
  const built = buildSandboxLaunchPlan({ ...command, ...parts }, sandbox, createMachine(facts), isBlocked)
  const lines = decode(built.options)
  const behindMounts = lines.slice(lines.indexOf('--remount-ro /') + 1, lines.indexOf('--info-fd 4'))
  return { ...built, lines, behindMounts, words: built.outer.argv.join(' ') }
}

describe('the sandbox of a peer', () => {
  const peer = dataPaths('/peer')

  it('shows only the system by default, and hides the peer, the home and private files', () => {
    expect(buildSandboxConfig(peer, {}, createMachine())).toEqual({
      bubblewrap: ['/bin/bwrap'],
      system: ['/usr'],
      read: [],
      write: [],
      granted: [],
      home: peer.home,
      hide: ['/peer', '/home/ada', '/etc/private', '/usr/local/private'],
      hostile: [peer.state, peer.scratch, peer.home]
    })
  })

  it('lets a service write only to the paths of sandbox.write, and distrusts their links', () => {
    expect(
      buildSandboxConfig(peer, { read: ['/a/'], write: ['/b'], installed: ['/instar'] }, createMachine())
    ).toMatchObject({
      system: ['/usr', '/instar'],
      read: ['/a'],
      write: ['/b'],
      granted: ['/a', '/b'],
      hostile: [peer.state, peer.scratch, peer.home, '/b']
    })
  })

  it('shows a private file that is granted, but hides keys at all their paths', () => {
    const machine = createMachine({ allPathsOf: path => (path === '/keys' ? ['/mnt/keys'] : []) })
    const { hide } = buildSandboxConfig(peer, { read: ['/etc', '/mnt'], keys: ['/keys'], hide: ['/a'] }, machine)
    expect(hide).toEqual(['/peer', '/home/ada', '/keys', '/mnt/keys', '/a', '/usr/local/private'])
  })
})

describe('the view of a command', () => {
  it('adds its own paths to the grants that exist', () => {
    const reach = { read: ['/code'], write: ['/data'], temporary: ['/cache'], hide: ['/data/old'] }
    expect(buildSandboxFileSystemView(sandbox, reach, createMachine())).toEqual({
      read: ['/run/resolver', '/usr', '/photos', '/code'],
      write: ['/uploads', '/peer/home', { from: '/data', to: '/data' }],
      temporary: ['/tmp', '/var/tmp', '/cache'],
      hide: ['/peer', '/data/old'],
      shared: [],
      hostile: ['/uploads']
    })
  })

  it('has read-only grants, an empty home and only its own sockets in a rehearsal', () => {
    const machine = createMachine({ socketPaths: () => ['/run/db.sock', '/data/own.sock'] })
    const reach = {
      isRehearsal: true,
      namespaces,
      read: ['/code', '/kept'],
      live: ['/kept'],
      write: [{ from: '/copy', to: '/data' }, '/work']
    }
    expect(buildSandboxFileSystemView(sandbox, reach, machine)).toMatchObject({
      read: ['/usr', '/photos', '/uploads', '/code', '/kept'],
      write: [
        { from: '/copy', to: '/data' },
        { from: '/work', to: '/work' }
      ],
      temporary: ['/tmp', '/var/tmp', '/peer/home'],
      live: ['/kept', '/photos', '/uploads'],
      sockets: ['/run/db.sock']
    })
  })

  it('R23: has only the grants with libraries of Node in a rehearsal without namespaces', () => {
    const machine = createMachine({ libraryPaths: () => ['/photos/libuv.so'] })
    expect(buildSandboxFileSystemView(sandbox, { isRehearsal: true }, machine).read).toEqual(['/usr', '/photos'])
  })

  it.each<[string, SandboxAccess, Partial<MachineInfo>, string[]]>([
    ['has the read-only hosts of its network', {}, {}, ['--ro-bind /ns/hosts /etc/hosts']],
    ['has no hosts if the machine has none', {}, { exists: () => false }, []],
    [
      'has a writable root and overlays, and read-only network files',
      { image: rootUserImage, overlays: [{ name: 'data', path: '/data' }] },
      {},
      [
        '--bind /ns/web /instar/root',
        '--ro-bind /ns/hosts /instar/hosts',
        '--ro-bind /ns/resolv.conf /instar/resolv.conf',
        '--bind /ns/data /data'
      ]
    ]
  ])('%s', (_, reach, facts, expected) => {
    const { shared } = buildSandboxFileSystemView(sandbox, { ...reach, namespaces }, createMachine(facts))
    expect(shared.map(({ option, from, to }) => `${option} ${from} ${to}`)).toEqual(expected)
  })
})

describe('a command without an image', () => {
  it('passes its environment through a pipe, and only its id to bubblewrap itself', () => {
    const env = { INSTAR_COMMAND_ID: '7', KEY: 'secret', UNSET: undefined, HOME: '/home/ada', TMPDIR: '/scratch' }
    const { outer, behindMounts } = launch({ env, cwd: '/code' })
    expect(outer).toEqual({
      argv: [...sandbox.bubblewrap, '--args', '3', '--', 'serve'],
      cwd: '/',
      env: { INSTAR_COMMAND_ID: '7' }
    })
    expect(behindMounts.slice(3)).toEqual([
      '--chdir /code',
      '--setenv INSTAR_COMMAND_ID 7',
      '--setenv KEY secret',
      '--setenv HOME /peer/home'
    ])
  })

  it('cannot add options through a null character', () => {
    expect(() => launch({ env: { KEY: 'a\0--bind\0/\0/' } })).toThrow('its environment contains a null character')
  })

  it('numbers its pipes and then its mounts behind its own descriptors', () => {
    const { lines, mounted, argsAt, statusAt } = launch({})
    expect([argsAt, statusAt, ...lines.slice(-2)]).toEqual([3, 5, '--info-fd 4', '--json-status-fd 5'])
    expect(mounted).toEqual(['/run/resolver', '/usr', '/photos', '/uploads', '/peer/home'])
    expect(lines.filter(line => line.includes('bind-fd'))).toEqual([
      ...['--ro-bind-fd 7 /usr', '--ro-bind-fd 8 /photos', '--bind-fd 9 /uploads'],
      ...['--bind-fd 10 /peer/home', '--ro-bind-fd 6 /run/resolver']
    ])
  })

  it('waits at its last descriptor if it is blocked', () => {
    expect(launch({}, {}, true).lines.at(-1)).toBe('--block-fd 11')
  })

  it.each<[string, SandboxAccess, boolean]>([
    ['has a network by default', {}, true],
    ['has no network in a rehearsal', { isRehearsal: true }, false],
    ['keeps its private network in a rehearsal', { isRehearsal: true, namespaces }, true]
  ])('%s', (_, reach, hasNetwork) => {
    expect(launch({ reach }).lines.includes('--unshare-net')).toBe(!hasNetwork)
  })

  const ofRoot = 'CHOWN DAC_OVERRIDE FOWNER FSETID KILL SETGID SETUID NET_BIND_SERVICE'.split(' ')
  it.each<[string, number, SandboxAccess, string[]]>([
    ['has no capability as an ordinary user', 1000, {}, []],
    ["gets the user's own ids back in namespaces", 1000, { namespaces }, ['--unshare-user', '--uid 1000', '--gid 100']],
    ['cannot change a mount as root', 0, {}, ofRoot.map(name => `--cap-add CAP_${name}`)],
    ['can run as the user nobody', 0, { isUnprivileged: true }, ['--unshare-user', '--uid 65534', '--gid 65534']]
  ])('%s', (_, uid, reach, expected) => {
    const always = ['--unshare-pid', '--unshare-ipc', '--cap-drop ALL', '--chdir /', '--setenv HOME /peer/home']
    expect(launch({ reach }, { uid: () => uid }).behindMounts).toEqual([...always, ...expected])
  })
})

describe('an image with one user', () => {
  const reach = {
    namespaces,
    image: { ...rootUserImage, mounts: [{ from: '/code/hosts', to: '/etc/hosts', isReadOnly: true }] }
  }

  it('starts under a second bubblewrap, which alone gets the environment and the filter', () => {
    const { words, behindMounts, inputs, lines } = launch({ reach, env: { KEY: 'secret' } })
    expect(words).toBe('enter-all setpriv -- /bin/bwrap --args 3 -- /bin/bwrap --args 6 --seccomp 7 -- serve')
    expect(behindMounts.join(' ')).toBe(
      '--unshare-pid --unshare-ipc --cap-drop ALL --unshare-user --uid 1 --gid 1 --chdir /'
    )
    expect(lines).toContain('--ro-bind-fd 11 /bin/bwrap')
    expect(decode(inputs[0]).slice(-2)).toEqual(['--chdir /', '--setenv KEY secret'])
    expect(inputs[1]).toEqual(buildSingleUserSeccompFilter())
  })

  it("gets the grants and the network files, which the authors' mounts cover", () => {
    expect(decode(launch({ reach }).inputs[0]).slice(-7, -2)).toEqual([
      ...['--bind /photos /photos', '--bind /uploads /uploads', '--bind /instar/hosts /etc/hosts'],
      ...['--ro-bind /code/hosts /etc/hosts', '--bind /instar/resolv.conf /etc/resolv.conf']
    ])
  })
})

const crun = '/bin/crun --root /instar/runtime/state --cgroup-manager=disabled'
const cgroup = { folder: '/cgroups/web', mount: '/cgroups' }

describe('a container', () => {
  const start = (reach: SandboxAccess) => launch({ reach: { namespaces, image: rootUserImage, container, ...reach } })

  it('starts under crun, which gets its files through pipes, and its devices', () => {
    const own = { ...container, files: { '/run/key': 'secret' }, devices: { '/dev/gpu': '/dev/dri' } }
    const { words, behindMounts, inputs, view } = start({ container: own })
    expect(words).toBe(`enter-all setpriv -- /bin/bwrap --args 3 -- ${crun} run --bundle /instar/runtime service`)
    expect(behindMounts).toEqual([
      ...['--unshare-pid', '--cap-add ALL', '--chdir /', '--perms 644', '--file 6 /instar/runtime/config.json'],
      ...['--perms 644', '--file 7 /instar/runtime/0', '--dev-bind /dev/dri /dev/dri']
    ])
    expect(String(inputs[1])).toBe('secret')
    expect(view.read).toContain('/bin/crun')
    expect(view.temporary).toEqual(['/tmp', '/var/tmp', '/instar/runtime', '/sys/fs/cgroup'])
  })

  it.each<[string, SandboxAccess, boolean, string[]]>([
    ['writes to a writable volume', { write: ['/data'] }, false, ['/data rw', '/photos ro', '/uploads rw']],
    [
      'cannot write to a read-only mount of that volume',
      { write: ['/data'] },
      true,
      ['/data ro', '/photos ro', '/uploads rw']
    ],
    [
      'cannot write to a path that its sandbox only reads',
      { read: ['/data'] },
      false,
      ['/data ro', '/photos ro', '/uploads rw']
    ],
    [
      'writes only to its overlay in a rehearsal',
      { isRehearsal: true, overlays: [{ name: 'data', path: '/data' }] },
      false,
      ['/data rw', '/photos ro', '/uploads ro']
    ]
  ])('%s', (_, reach, isReadOnly, expected) => {
    const { inputs } = start({
      ...reach,
      image: { ...rootUserImage, mounts: [{ from: '/data', to: '/db', isReadOnly }] }
    })
    const { mounts } = JSON.parse(String(inputs[0])) as {
      mounts: Array<{ type: string; source: string; options: string[] }>
    }
    expect(mounts.filter(each => each.type === 'bind').map(each => `${each.source} ${each.options[1]}`)).toEqual(
      expected
    )
  })

  it('enters its cgroup first, and can read its limits unless it could also change them', () => {
    const startWith = (...capabilities: string[]) =>
      launch({
        cgroup,
        reach: { namespaces, image: rootUserImage, container: { ...container, capabilities, limits: { pids: 9 } } }
      })
    const { words, inputs } = startWith()
    expect(words).toContain(' /cgroups/web/cgroup.procs enter-all ')
    expect(String(inputs[0])).toContain('"destination":"/sys/fs/cgroup","options":["rbind","ro"]')
    expect(String(startWith('SYS_ADMIN').inputs[0])).not.toContain('cgroup')
  })

  it("needs no rule for pasta in the machine's network", () => {
    const { words, inputs } = start({ container: { ...container, network: 'machine' } })
    expect(words).toMatch(/^enter-mounts /)
    expect(String(inputs[0])).not.toContain('seccomp')
    expect(String(start({}).inputs[0])).toContain('seccomp')
  })
})

describe('a further command', () => {
  const reach = { namespaces, image: rootUserImage, container }
  const exec = (parts: Partial<ServiceCommand>) =>
    buildContainerExecLaunchPlan({ ...command, reach, inside: { runtimePid: () => 42 }, ...parts }, createMachine())

  it('enters the running container, and passes its environment in a file', () => {
    const { outer, processText, needsPipes } = exec({ env: { INSTAR_COMMAND_ID: '7', KEY: 'secret' } })
    expect(outer).toEqual({
      argv: `enter-all nsenter --target=42 --mount --pid -- ${crun} exec --process /dev/fd/3 service`.split(' '),
      cwd: '/',
      env: { PATH: systemPath(), INSTAR_COMMAND_ID: '7' }
    })
    expect(processText).toContain('"KEY=secret"')
    expect(needsPipes).toBe(false)
  })

  it("enters the container's cgroup first", () => {
    expect(exec({ cgroup }).outer.argv.slice(3, 5)).toEqual(['/cgroups/web/cgroup.procs', 'enter-all'])
  })

  it('reads its input from a real pipe', () => {
    const { outer, needsPipes } = exec({ stdio: ['pipe', 'pipe', 'pipe'] })
    expect(outer.argv.slice(0, 5)).toEqual([
      '/bin/sh',
      '-c',
      expect.stringMatching(/cat .*\| "\$@"$/),
      'sh',
      'enter-all'
    ])
    expect(needsPipes).toBe(true)
  })

  it('names no process if the container does not run', () => {
    expect(exec({ inside: {} }).outer.argv).toContain('--target=0')
  })

  it.each(Object.keys(reach))('is refused without its %s', part => {
    expect(() => exec({ reach: { ...reach, [part]: undefined } })).toThrow('only a container takes further commands')
  })
})
