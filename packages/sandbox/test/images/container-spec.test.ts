import { hostname } from 'node:os'
import { defaultLinuxCapabilities } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { buildOciRuntimeFiles, toOciProcess, type ContainerSettings } from '../../src/images/container-spec.js'
import type { ImageRoot } from '../../src/images/image-root.js'
import { rootUserImage } from '../fake-machine.js'
import { needs } from '../../../../test/fixtures/needs.js'

interface Spec {
  mounts: Array<{ type: string; source: string; destination: string; options: string[] }>
}

const command = { argv: ['serve', '-v'], env: {} }

/** Returns the specification, its mounts as lines of /etc/fstab, and the further files. */
function build(settings: Partial<ContainerSettings> = {}, mounts: ImageRoot['mounts'] = [], hasPasta = false) {
  const all = buildOciRuntimeFiles(command, { ...rootUserImage, mounts }, { files: {}, ...settings }, hasPasta)
  const { 'config.json': text = '', ...files } = Object.fromEntries(all)
  const spec = JSON.parse(text) as Spec
  const fstab = spec.mounts.map(each => `${each.source} ${each.destination} ${each.type} ${each.options.join()}`)
  return { spec, files, fstab }
}

describe('a container', () => {
  it('has its own root, name and namespaces', () => {
    expect(build({ hostname: 'db' }).spec).toMatchObject({
      ociVersion: '1.0.2',
      root: { path: '/instar/root' },
      hostname: 'db',
      process: { args: ['serve', '-v'] },
      linux: { namespaces: [{ type: 'pid' }, { type: 'mount' }, { type: 'ipc' }, { type: 'uts' }] }
    })
  })

  it('can write only to its mounts if it is read-only', () => {
    const { spec, fstab } = build({ readOnly: true, files: { '/etc/hosts': '' } }, [{ from: '/a', to: '/data' }])
    expect(spec).toHaveProperty('root.readonly', true)
    expect(fstab.filter(line => line.includes(' bind '))).toEqual([
      '/a /data bind rbind,rw',
      '/instar/runtime/0 /etc/hosts bind rbind,ro'
    ])
  })

  it("can neither read the kernel's secrets nor change its settings", needs('Linux'), () => {
    expect(build().spec).toMatchObject({
      linux: {
        maskedPaths: ['/proc/acpi', '/proc/kcore', '/proc/keys', '/proc/scsi', '/proc/timer_list', '/sys/firmware'],
        readonlyPaths: ['/proc/asound', '/proc/bus', '/proc/fs', '/proc/irq', '/proc/sys', '/proc/sysrq-trigger']
      }
    })
  })

  it('has the system mounts of Docker', needs('Linux'), () => {
    expect(build().fstab).toEqual([
      'proc /proc proc nosuid,noexec,nodev',
      'tmpfs /dev tmpfs nosuid,mode=755,size=64m',
      'devpts /dev/pts devpts nosuid,noexec,newinstance,ptmxmode=0666,mode=0620,gid=5',
      'mqueue /dev/mqueue mqueue nosuid,noexec,nodev',
      'sysfs /sys sysfs nosuid,noexec,nodev,ro',
      'tmpfs /dev/shm tmpfs nosuid,noexec,nodev,mode=1777,size=64m'
    ])
  })

  it('keeps a read-only mount read-only, also inside a writable one', () => {
    const { fstab } = build({}, [
      { from: '/conf', to: '/db/conf', isReadOnly: true },
      { from: '/data', to: '/db' }
    ])
    expect(fstab.filter(line => line.includes('bind'))).toEqual([
      '/data /db bind rbind,rw',
      '/conf /db/conf bind rbind,ro'
    ])
  })

  it("puts the authors' options for a tmpfs last, so that they win", () => {
    expect(build({ tmpfs: { '/dev/shm': ['size=1g'], '/run': ['exec'] } }).fstab.slice(5)).toEqual([
      'tmpfs /run tmpfs nosuid,noexec,nodev,mode=1777,exec',
      'tmpfs /dev/shm tmpfs nosuid,noexec,nodev,mode=1777,size=1g'
    ])
  })

  it('gets each further file at its path', () => {
    const { files, fstab } = build({ files: { '/run/secrets/key': 'secret', '/etc/hosts': 'names' } })
    expect(files).toEqual({ 0: 'secret', 1: 'names' })
    expect(fstab.slice(6)).toEqual([
      '/instar/runtime/1 /etc/hosts bind rbind,rw',
      '/instar/runtime/0 /run/secrets/key bind rbind,rw'
    ])
  })

  it("keeps the groups of the peer's user only if it has a device", () => {
    const { spec, fstab } = build({ devices: { '/dev/gpu': '/dev/dri' }, groups: [44] })
    expect(fstab).toContain('/dev/dri /dev/gpu bind rbind,rw')
    expect(spec).toHaveProperty('annotations', { 'run.oci.keep_original_groups': '1' })
    expect(spec).not.toHaveProperty('process.user.additionalGids')
    expect(build().spec).not.toHaveProperty('annotations')
  })

  it('ignores TCP_KEEPIDLE only behind pasta', () => {
    const args = [
      { index: 1, value: 6, op: 'SCMP_CMP_EQ' },
      { index: 2, value: 4, op: 'SCMP_CMP_EQ' }
    ]
    expect(build({}, [], true).spec).toHaveProperty('linux.seccomp', {
      defaultAction: 'SCMP_ACT_ALLOW',
      syscalls: [{ names: ['setsockopt'], action: 'SCMP_ACT_ERRNO', errnoRet: 0, args }]
    })
    expect(build().spec).not.toHaveProperty('linux.seccomp')
  })
})

describe('a process in a container', () => {
  const usual = defaultLinuxCapabilities.map(name => `CAP_${name}`)

  it('has no capability as an ordinary user, and cannot gain one', () => {
    expect(toOciProcess(command, { ...rootUserImage, uid: 70, gid: 71 }, { files: {}, groups: [44] })).toEqual({
      args: ['serve', '-v'],
      cwd: '/',
      terminal: false,
      noNewPrivileges: true,
      env: [`HOSTNAME=${hostname()}`],
      user: { uid: 70, gid: 71, umask: 0o022, additionalGids: [44] },
      capabilities: { bounding: usual }
    })
  })

  it('has the usual and the granted capabilities as root', () => {
    const all = [...usual, 'CAP_NET_RAW']
    const process = toOciProcess(command, rootUserImage, { files: {}, capabilities: ['NET_RAW'] })
    expect(process).toHaveProperty('capabilities', { bounding: all, permitted: all, effective: all })
  })

  it('lacks the dropped capabilities', () => {
    const droppedCapabilities = defaultLinuxCapabilities.filter(name => name !== 'KILL')
    const left = ['CAP_KILL', 'CAP_NET_RAW']
    const process = toOciProcess(command, rootUserImage, { files: {}, capabilities: ['NET_RAW'], droppedCapabilities })
    expect(process).toHaveProperty('capabilities', { bounding: left, permitted: left, effective: left })
  })

  it('gets its folder, its terminal and the variables that are set', () => {
    const own = { ...command, cwd: '/app', terminal: { columns: 80, rows: 24 }, env: { A: '', B: undefined } }
    expect(toOciProcess(own, rootUserImage, { files: {}, hostname: 'db' })).toMatchObject({
      cwd: '/app',
      terminal: true,
      consoleSize: { width: 80, height: 24 },
      env: ['HOSTNAME=db', 'A=']
    })
  })
})
