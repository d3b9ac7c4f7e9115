import { randomUUID } from 'node:crypto'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fillMembers, membersPlaceholdersOf, type Labels, type ProgramPlan } from '@instar/core'
import { loopback, portInside, type Address, type BoundEndpoint } from '../network/ports.js'

/** One entry of the file `{members}`. `endpoints` has a `host:port` for each endpoint that is open to the program. */
export interface ProgramMember {
  readonly id: string
  readonly name: string
  readonly class: string
  readonly labels: Labels
  readonly isSelf: boolean
  readonly endpoints: Readonly<Record<string, string>>
}

/** The peer's list of the members that its program calls. */
export interface MemberSource {
  /** The folder that contains the file {@link membersFileName}. */
  readonly folder: string
  /** Opens the addresses for the code of a version, and closes all others. @throws InstarError ProcessNotStarted, DiskFull */
  follow(version: number): Promise<void>
  /** Returns the addresses that are open now. */
  addresses(): readonly Address[]
  /** Returns the content of the file. */
  list(): readonly ProgramMember[]
  /** Returns the list as it would be at a version without other members. `addressOf` gives the address of an endpoint. */
  listAlone(version: number, addressOf: (endpoint: string) => string): readonly ProgramMember[]
}

export const membersFileName = 'members.json'
const sandboxFolder = '/instar/members'

interface Job {
  readonly launcher: { readonly sandbox?: unknown }
  readonly program: ProgramPlan
  readonly version: number
  readonly stateDirectory: string
  readonly copyOf?: string
  readonly members?: MemberSource | undefined
  readonly endpoints: () => Promise<readonly BoundEndpoint[]>
}

/** What one command sees of the members. */
interface MemberView {
  readonly read: ReadonlyArray<{ readonly from: string; readonly to: string }>
  /** Fills in the placeholders for members. A list has the members of this moment, and only the file stays current. */
  readonly fill: (text: string) => string
}

/** Prepares the members for a command. A rehearsed program is the only member, and its addresses lead straight to its own ports. */
export async function viewOfMembers(job: Job): Promise<MemberView> {
  const { members, version, copyOf } = job
  if (members === undefined || membersPlaceholdersOf(job.program).length === 0) return { read: [], fill: text => text }
  const folder = copyOf === undefined ? members.folder : join(dirname(job.stateDirectory), 'members')
  await mkdir(folder, { recursive: true })
  let list = members.list()
  if (copyOf !== undefined) {
    const ports = new Map((await job.endpoints()).map(each => [each.name, portInside(each)]))
    list = members.listAlone(version, name => `${loopback}:${ports.get(name)}`)
    // Another process of the program may be reading the file.
    const next = join(folder, randomUUID())
    await writeFile(next, JSON.stringify(list))
    await rename(next, join(folder, membersFileName))
  }
  const path = join(job.launcher.sandbox === undefined ? folder : sandboxFolder, membersFileName)
  return { read: [{ from: folder, to: sandboxFolder }], fill: text => fillFrom(list, path, text) }
}

function fillFrom(list: readonly ProgramMember[], path: string, text: string): string {
  return fillMembers(text, ({ isSelf, endpoint, form = '%address' }) => {
    if (endpoint === undefined) return path
    return list
      .filter(each => Object.hasOwn(each.endpoints, endpoint) && (each.isSelf || !isSelf))
      .map(({ id, name, endpoints }) => {
        const values: Record<string, string | undefined> = { id, name, address: endpoints[endpoint] }
        return form.replace(/%(id|name|address)/g, (_, key: string) => values[key] ?? '')
      })
      .join(',')
  })
}
