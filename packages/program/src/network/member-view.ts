import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { expandMembersPlaceholders, findMembersPlaceholders, InstarError, type ProgramPlan } from '@instar/formats'
import { membersFileName, type ProgramMember } from '@instar/driver'

const sandboxFolder = '/instar/members'
/** Linux allows 128 KiB for one argument or variable. The margin is for a variable's name and for other placeholders. */
const filledBytesMax = 127 * 1024

interface MemberViewInit {
  readonly launcher: { readonly sandbox?: unknown }
  readonly program: ProgramPlan
}

/** A snapshot of the member list, and the folder in which the peer keeps the file {@link membersFileName} up to date. */
export interface ProgramMemberList {
  readonly folder: string
  readonly list: readonly ProgramMember[]
}

/** How one command gets the member list: through a read-only mount, and through placeholders. */
interface MemberView {
  readonly read: ReadonlyArray<{ readonly from: string; readonly to: string }>
  /**
   * Fills in the placeholders for members. A list in a placeholder is a snapshot, and only the members file is kept up to date.
   *
   * @throws InstarError ProcessNotStarted if the text becomes too long
   */
  readonly fill: (text: string) => string
}

/**
 * Returns the mount and the placeholder values through which a command receives the member list. Both are empty if the program uses no
 * member placeholder, such as `{members}`.
 */
export async function buildMemberView(
  job: MemberViewInit,
  listMembers: () => Promise<ProgramMemberList | undefined>
): Promise<MemberView> {
  const members = findMembersPlaceholders(job.program).length === 0 ? undefined : await listMembers()
  if (members === undefined) return { read: [], fill: text => text }
  const { folder, list } = members
  await mkdir(folder, { recursive: true })
  const path = join(job.launcher.sandbox === undefined ? folder : sandboxFolder, membersFileName)
  return { read: [{ from: folder, to: sandboxFolder }], fill: text => expandMemberPlaceholders(list, path, text) }
}

function expandMemberPlaceholders(list: readonly ProgramMember[], path: string, text: string): string {
  const filled = expandMembersPlaceholders(text, ({ isSelf, endpoint, form = '%address' }) => {
    if (endpoint === undefined) return path
    return list
      .filter(each => Object.hasOwn(each.endpoints, endpoint) && (each.isSelf || !isSelf))
      .map(({ id, name, endpoints }) => {
        const values: Record<string, string | undefined> = { id, name, address: endpoints[endpoint] }
        return form.replace(/%(id|name|address)/g, (_, key: string) => values[key] ?? '')
      })
      .join(',')
  })
  if (filled === text || Buffer.byteLength(filled) <= filledBytesMax) return filled
  throw new InstarError(
    'ProcessNotStarted',
    `With ${list.length} members, ${text.slice(0, 100)} exceeds the ${filledBytesMax / 1024} KiB of one argument or variable: release a program that reads the file {members} instead.`
  )
}
