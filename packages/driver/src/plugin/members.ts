import type { Labels } from '@instar/formats'
import type { HostAndPort } from './endpoints.js'

/** One entry of the file `{members}`. `endpoints` has a `host:port` for each of the member's endpoints that the program may call. */
export interface ProgramMember {
  readonly id: string
  readonly name: string
  readonly class: string
  readonly labels: Labels
  readonly isSelf: boolean
  readonly endpoints: Readonly<Record<string, string>>
}

/** Provides the list of the members that a program can call, and the local addresses through which it calls them. */
export interface MemberListProvider {
  /** The folder that contains the file {@link membersFileName}. */
  readonly folder: string
  /**
   * Opens the local addresses through which this version calls other members, and closes all other member addresses.
   * @throws InstarError ProcessNotStarted, DiskFull
   */
  follow(version: number): Promise<void>
  /** Returns the member addresses that are open now. */
  addresses(): readonly HostAndPort[]
  /** Returns the entries of the members file. */
  list(): readonly ProgramMember[]
  /**
   * Returns the member list for a version as if this peer were the only member, as in a rehearsal. `addressOf` returns the address of an
   * endpoint.
   */
  listAlone(version: number, addressOf: (endpoint: string) => string): readonly ProgramMember[]
}

export const membersFileName = 'members.json'
