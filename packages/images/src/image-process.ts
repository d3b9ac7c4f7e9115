import { readFileSync } from 'node:fs'
import { constants } from 'node:os'
import { posix } from 'node:path'
import { defaultReadyTimeoutMs, omitUndefined, type Program } from '@instar/formats'
import { findTreeFile, type TreeFolder } from './file-tree.js'
import type { ImageSettings } from './image-documents.js'

/** The settings from the author or the compose file that override those of the image. Durations are in nanoseconds. */
export interface ImageOverrides extends Pick<
  ImageSettings,
  'Entrypoint' | 'Cmd' | 'WorkingDir' | 'User' | 'StopSignal' | 'Healthcheck'
> {
  readonly env?: Readonly<Record<string, string>>
}

/** The fields of a process that are derived from the settings of its image. */
export interface ImageProcessSettings extends Pick<Program, 'run' | 'ready' | 'readyMs'> {
  readonly env: Readonly<Record<string, string>>
  readonly image: Omit<NonNullable<Program['image']>, 'digest' | 'mounts'>
}

const pathDefault = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'

/** Combines the settings of an image with the overrides, by Docker's rules. */
export function resolveProcessSettings(
  own: ImageSettings,
  given: ImageOverrides,
  root: TreeFolder
): ImageProcessSettings {
  // As under Docker, overriding the entrypoint also discards the image's command.
  const run = given.Entrypoint
    ? [...given.Entrypoint.filter((word, i) => i > 0 || word !== ''), ...(given.Cmd ?? [])]
    : [...(own.Entrypoint ?? []), ...(given.Cmd ?? own.Cmd ?? [])]
  if (run.length === 0) throw new Error('it has no command; give one')
  const { uid, gid, groups, home } = resolveUser(given.User ?? own.User ?? '', root)
  const variables = (own.Env ?? []).flatMap((text): Array<[string, string]> => {
    const at = text.indexOf('=')
    return at < 1 ? [] : [[text.slice(0, at), text.slice(at + 1)]]
  })
  const cwd = posix.resolve('/', given.WorkingDir ?? own.WorkingDir ?? '')
  const stopSignal = resolveStopSignal(given.StopSignal ?? own.StopSignal ?? '')
  const check = { ...own.Healthcheck, ...given.Healthcheck }
  const checked = toReadinessCheck(check, own.Shell ?? ['/bin/sh', '-c'])
  const container = omitUndefined({
    exposes: Object.keys(own.ExposedPorts ?? {}).some(port => !port.endsWith('/udp')) || undefined,
    groups: groups.length === 0 ? undefined : groups,
    checkMs: checked.ready && check.Timeout ? Math.ceil(Math.min(check.Timeout / 1e6, 3_600_000)) : undefined
  })
  return {
    run,
    env: { PATH: pathDefault, HOME: home, ...Object.fromEntries(variables), ...given.env },
    image: omitUndefined({
      cwd: cwd === '/' ? undefined : cwd,
      uid: uid || undefined,
      gid: gid || undefined,
      stopSignal,
      container
    }),
    ...checked
  }
}

function toReadinessCheck(
  { Test, Interval, StartPeriod, Retries }: NonNullable<ImageSettings['Healthcheck']>,
  shell: readonly string[]
): Pick<Program, 'ready' | 'readyMs'> {
  const [kind, ...words] = Test ?? []
  if (kind !== 'CMD' && kind !== 'CMD-SHELL') return {}
  // After this time, Docker would declare the container unhealthy. A value of zero means Docker's default.
  const startTimeoutMs = Math.round(((StartPeriod ?? 0) + (Retries || 3) * (Interval || 30e9)) / 1e6)
  return {
    ready: kind === 'CMD' ? words : [...shell, words.join(' ')],
    ...(startTimeoutMs > defaultReadyTimeoutMs && { readyMs: Math.min(startTimeoutMs, 3_600_000) })
  }
}

/** Resolves `user` or `user:group` with the image's /etc/passwd and /etc/group. Both can be names or numbers. */
function resolveUser(text: string, root: TreeFolder): { uid: number; gid: number; groups: number[]; home: string } {
  const [user = '', group = ''] = text.split(':')
  const rowsOf = (file: string): string[][] => {
    const content = findTreeFile(root, file)
    const lines = content === undefined ? [] : readFileSync(content.file, 'utf8').split('\n')
    return lines.map(line => line.split(':'))
  }
  const find = (file: string, name: string): string[] => {
    const isNumber = /^\d+$/.test(name)
    const row = rowsOf(file).find(each => each[isNumber ? 2 : 0] === name)
    if (row !== undefined || isNumber || name === 'root') return row ?? [name, '', isNumber ? name : '0']
    throw new Error(`its ${file} has no ${name}; give the user and the group as numbers`)
  }
  const [name = '', , uid, ownGid = '0', , home = ''] = find('/etc/passwd', user || '0')
  const gid = group === '' ? ownGid : find('/etc/group', group)[2]
  const memberships = group === '' ? rowsOf('/etc/group').filter(row => row[3]?.split(',').includes(name)) : []
  const groups = memberships.map(row => Number(row[2]))
  return { uid: Number(uid), gid: Number(gid), groups, home: home || (uid === '0' ? '/root' : '/') }
}

function resolveStopSignal(text: string): string | undefined {
  const named = Object.entries(constants.signals).find(
    ([name, number]) => String(number) === text || name === `SIG${text.toUpperCase().replace(/^SIG/, '')}`
  )?.[0]
  if (named === undefined && text !== '')
    throw new Error(`peers cannot send its stop signal ${text}; set stop_signal in a compose file`)
  return named === 'SIGTERM' ? undefined : named
}
