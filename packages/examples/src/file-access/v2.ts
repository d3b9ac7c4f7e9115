import {
  callsOf,
  defineClass,
  defineUpgrade,
  Failed,
  type ObjectContext,
  type ObjectOf,
  type Shadowed,
  type SimulationContext
} from '@instar/simulator-runtime'
import {
  defaultMode,
  everyone,
  fileAccess,
  filePermissions,
  noAccess,
  type AccessRights,
  type Acl,
  type Mode
} from './contracts.ts'

interface File {
  readonly owner: string
  readonly acl: Acl
}

/**
 * Converts permission bits to an access control list. The owner's bits become the owner's entry, and the bits of all others become the
 * entry `everyone`.
 */
export function toAcl(owner: string, mode: Mode, named: Acl = {}): Acl {
  return { ...named, [owner]: mode.owner, [everyone]: mode.world }
}

export function toPermissionMode(owner: string, acl: Acl): Mode {
  return { owner: acl[owner] ?? noAccess, world: acl[everyone] ?? noAccess }
}

function aclAllows({ acl }: File, user: string, what: keyof AccessRights): boolean {
  return (acl[user] ?? noAccess)[what] || (acl[everyone] ?? noAccess)[what]
}

/** Version 2 of the file permissions. The state has one entry per file, with the owner and the access control list. */
export class FileAccess implements ObjectOf<typeof fileAccess> {
  private readonly ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.ctx = ctx
  }

  async create(file: string, owner: string): Promise<void> {
    if (await this.ctx.state.has(file)) return
    await this.ctx.state.put(file, { owner, acl: toAcl(owner, defaultMode) })
  }

  remove(file: string): Promise<void> {
    return this.ctx.state.del(file)
  }

  async setAcl(file: string, acl: Acl): Promise<void> {
    const { owner } = await this.getAcl(file)
    await this.ctx.state.put(file, { owner, acl: { [owner]: noAccess, [everyone]: noAccess, ...acl } })
  }

  async getAcl(file: string): Promise<File> {
    const found = await this.ctx.state.get<string, File>(file)
    if (found === undefined) throw new Failed(`there is no file ${file}`)
    return found
  }

  async mayRead(file: string, user: string): Promise<boolean> {
    const found = await this.ctx.state.get<string, File>(file)
    return found !== undefined && aclAllows(found, user, 'read')
  }

  async mayWrite(file: string, user: string): Promise<boolean> {
    const found = await this.ctx.state.get<string, File>(file)
    return found !== undefined && aclAllows(found, user, 'write')
  }
}

/**
 * Turns the error `Failed` (the file is missing) into undefined, and rethrows other errors. Access to a missing file is simply denied (step
 * B5 of reference example B in docs/internals/rules.md). `instanceof` would not work here, because each bundle has its own copy of
 * `Failed`.
 */
function ignoreMissingFileError(error: unknown): undefined {
  if ((error as { instar?: unknown }).instar !== 'failed') throw error
}

const v1 = callsOf(filePermissions)
const v2 = callsOf(fileAccess)

/**
 * Serves version 2 while the peer runs version 1. Version 1's permission bits express only the rights of the owner and of `everyone`. So
 * this simulation object stores the entries of all other users in its own state, by file.
 */
class FutureFileAccess implements ObjectOf<typeof fileAccess> {
  private readonly ctx: SimulationContext<typeof filePermissions>

  constructor(ctx: SimulationContext<typeof filePermissions>) {
    this.ctx = ctx
  }

  create(file: string, owner: string): Promise<void> {
    return this.ctx.delegate.create(file, owner)
  }

  async remove(file: string): Promise<void> {
    await this.ctx.delegate.remove(file)
    await this.ctx.state.del(file)
  }

  /** Stores the rights of the owner and of `everyone` in the version 1 object, and all other entries in this object's state. */
  async setAcl(file: string, acl: Acl): Promise<void> {
    const { owner } = await this.ctx.delegate.mode(file)
    await this.ctx.delegate.chmod(file, toPermissionMode(owner, acl))
    const { [owner]: _owner, [everyone]: _everyone, ...named } = acl
    await this.ctx.state.put(file, named)
  }

  async getAcl(file: string): Promise<File> {
    const { owner, mode } = await this.ctx.delegate.mode(file)
    return { owner, acl: toAcl(owner, mode, await this.#named(file)) }
  }

  async mayRead(file: string, user: string): Promise<boolean> {
    return this.#allows(file, user, 'read')
  }

  async mayWrite(file: string, user: string): Promise<boolean> {
    return this.#allows(file, user, 'write')
  }

  $create({ args }: Shadowed<typeof filePermissions, 'create'>) {
    return [v2.create(...args)]
  }

  /**
   * Removes the file's access control entries. If version 1 later creates a file with the same name, the new file must not inherit them
   * (step B3 of reference example B in docs/internals/rules.md).
   */
  async $remove({ args: [file] }: Shadowed<typeof filePermissions, 'remove'>) {
    await this.ctx.state.del(file)
    return [v2.remove(file)]
  }

  /**
   * Changes the access rights of the owner and of `everyone`. Other users keep their rights (step B1 of reference example B in
   * docs/internals/rules.md).
   */
  async $chmod({ args: [file, mode], after }: Shadowed<typeof filePermissions, 'chmod'>) {
    const { owner } = await after.mode(file)
    return [v2.setAcl(file, toAcl(owner, mode, await this.#named(file)))]
  }

  async #named(file: string): Promise<Acl> {
    return (await this.ctx.state.get<string, Acl>(file)) ?? {}
  }

  async #allows(file: string, user: string, what: keyof AccessRights): Promise<boolean> {
    const found = await this.getAcl(file).catch(ignoreMissingFileError)
    return found !== undefined && aclAllows(found, user, what)
  }
}

/**
 * Serves version 1 after the upgrade. If permission bits cannot express an access right, this class denies the access (steps B2 and B5 of
 * reference example B in docs/internals/rules.md). It stores nothing, because the object of version 2 has all the data.
 */
class PastFilePermissions implements ObjectOf<typeof filePermissions> {
  private readonly ctx: SimulationContext<typeof fileAccess>

  constructor(ctx: SimulationContext<typeof fileAccess>) {
    this.ctx = ctx
  }

  create(file: string, owner: string): Promise<void> {
    return this.ctx.delegate.create(file, owner)
  }

  remove(file: string): Promise<void> {
    return this.ctx.delegate.remove(file)
  }

  async chmod(file: string, mode: Mode): Promise<void> {
    const { owner, acl } = await this.ctx.delegate.getAcl(file)
    await this.ctx.delegate.setAcl(file, toAcl(owner, mode, acl))
  }

  async mode(file: string): Promise<{ owner: string; mode: Mode }> {
    const { owner, acl } = await this.ctx.delegate.getAcl(file)
    return { owner, mode: toPermissionMode(owner, acl) }
  }

  async mayRead(file: string, user: string): Promise<boolean> {
    return (await this.#access(file, user)).read
  }

  async mayWrite(file: string, user: string): Promise<boolean> {
    return (await this.#access(file, user)).write
  }

  $create({ args }: Shadowed<typeof fileAccess, 'create'>) {
    return [v1.create(...args)]
  }

  $remove({ args }: Shadowed<typeof fileAccess, 'remove'>) {
    return [v1.remove(...args)]
  }

  async $setAcl({ args: [file], after }: Shadowed<typeof fileAccess, 'setAcl'>) {
    const { owner, acl } = await after.getAcl(file)
    return [v1.chmod(file, toPermissionMode(owner, acl))]
  }

  async #access(file: string, user: string): Promise<AccessRights> {
    const found = await this.mode(file).catch(ignoreMissingFileError)
    if (found === undefined) return noAccess
    return user === found.owner ? found.mode.owner : found.mode.world
  }
}

export default defineUpgrade({
  from: filePermissions,
  to: defineClass(fileAccess, FileAccess),
  future: { model: 'shadowed', implementation: FutureFileAccess },
  past: { model: 'shadowed', implementation: PastFilePermissions },
  transform: {
    entries: async ({ key: file, value }, { futureState, newState }) => {
      const { owner, mode } = value as { readonly owner: string; readonly mode: Mode }
      await newState.put(file, { owner, acl: toAcl(owner, mode, await futureState.get<string, Acl>(file)) })
    }
  }
})
