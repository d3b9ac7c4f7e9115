import { omitUndefined } from '@instar/formats/defined'
import type { Contract, DeclaredCall, ObjectOf, TimersOf } from '../contract/contract.js'
import type { StateView } from './state-view.js'
import type { ConfigOptions } from './config.js'
import type { CollectionDefinitions, CollectionsOf, NoCollections } from './collection.js'
import type { ObjectContext } from './context.js'
import type { ProgramDefinition } from './program-options.js'
import type { MappedEntry } from './twin.js'

/** Writes the initial state of a new object or simulation object. Without this function, the state is empty at first. */
export type Initialize<Collections = NoCollections> = (
  state: StateView,
  collections: CollectionsOf<Collections>
) => void | Promise<void>

/**
 * Validates one stored entry outside the collections, and throws if the class could not read it. Before a peer upgrades, it runs this function on every entry of
 * the new state (R13).
 */
export type ReadEntry = (entry: MappedEntry) => void | Promise<void>

/** The options that relate a class to other contracts and to earlier upgrades. */
export interface ClassRelations {
  /**
   * The other contracts that the class calls. Peers keep serving those contracts as long as any member of the network runs this class. An
   * empty list drops the option of the previous version.
   */
  readonly calls?: readonly DeclaredCall[]
  /**
   * Fixes the past simulation objects of earlier upgrades. List a corrected copy of each such upgrade, as `defineUpgrade` returns it. A
   * peer that still uses the original past simulation object replaces it with the corrected one.
   */
  readonly simulations?: ReadonlyArray<{ readonly instar: 'upgrade' }>
}

/** The option that notifies a class when the members of the network change. */
export interface MemberOptions<C extends Contract = Contract> {
  /**
   * The name of a command or flow without arguments. The method runs when the object first starts, and whenever the ids, labels or groups
   * of the relevant members change. The relevant members are those that run this class or a class in `calls`. Like a timer with
   * `anyVersion`, the call goes to whichever version the peer runs at that time. `false` drops the option of the previous version.
   */
  readonly onMembersChanged?:
    | ({ [M in keyof TimersOf<C>]: TimersOf<C>[M] extends () => void ? M : never }[keyof TimersOf<C>] & string)
    | false
}

/** Options of a class. */
export interface ClassOptions<Config = unknown, Collections = NoCollections>
  extends ConfigOptions<Config>, ClassRelations {
  /** The typed collections of the class, each made by `collection(…)`. Its methods use them through `ctx.collections`. */
  readonly collections?: Collections
  /**
   * The folder with the files of a web page, relative to the file that calls `defineClass`. Peers serve them over HTTP. `false` drops the
   * page of the previous version.
   */
  readonly assets?: string | false
  /** Writes the state of a new peer. `false` drops the function of the previous version. */
  readonly initialize?: Initialize<NoInfer<Collections>> | false
  readonly readEntry?: ReadEntry
  /**
   * Allows `ctx.header`, `ctx.setHeader` and `ctx.redirect`. The peer then refuses commands and flows from web pages of other origins, to
   * prevent cross-site request forgery. `false` drops the option of the previous version.
   */
  readonly headers?: boolean
}

/**
 * A class: its contract and its code. Each request gets a new, frozen instance, so the class must store everything in `ctx.collections` or
 * `ctx.state` (§9). The methods must be on the prototype.
 */
export interface ClassDefinition<C extends Contract = Contract, Collections = CollectionDefinitions>
  extends ConfigOptions, ClassRelations {
  readonly instar: 'class'
  readonly format: 1
  readonly contract: C
  /**
   * The author's class. Its instances need no more precise type than `object`, because {@link defineClass} has already checked the class
   * against the contract.
   */
  readonly implementation: new (ctx: ObjectContext) => object
  readonly collections?: Collections
  readonly initialize?: Initialize
  readonly readEntry?: ReadEntry
  /** See {@link ClassOptions.headers}. */
  readonly headers?: true
  /** Present if `ctx.redirect` ends a method. The classes of Instar 0.5.0 lack this field, and run on after a redirect. */
  readonly endsAtRedirect?: true
  /** Present if the pages of the class watch only signed queries. The classes of Instar 0.5.0 lack this field. */
  readonly signsQueries?: true
  /** See {@link MemberOptions}. */
  readonly onMembersChanged?: string
  /** Present if the state is stored in files, as it is for a program. Only the build reads this field. */
  readonly directory?: object
  /** Present if the class was defined with `defineProgram`. */
  readonly program?: ProgramDefinition
  /**
   * The folder of the web page's files. Only the build reads this field. `folder` is relative to the source file that called `defineClass`.
   * The build finds that file in the stack trace of `callSite`.
   */
  readonly assets?: { readonly folder: string; readonly callSite: Error }
  /** The options that the author has set to `false`. Only the build reads this field. For a host, these options are simply absent. */
  readonly turnedOff?: readonly string[]
}

/** Defines a class. Use the result as the default export of the first version, or as `to` of an upgrade. */
export function defineClass<
  C extends Contract,
  Config = unknown,
  Collections extends CollectionDefinitions = NoCollections
>(
  contract: C,
  implementation: new (ctx: ObjectContext<NoInfer<Config>, NoInfer<Collections>>) => ObjectOf<C>,
  options: ClassOptions<Config, Collections> & MemberOptions<NoInfer<C>> = {}
): ClassDefinition<C, Collections> {
  if ((options as { state?: unknown }).state === 'directory')
    throw new TypeError(
      `${contract.name} has \`state: 'directory'\`, but a class cannot keep files of its own: keep its state in ctx.state, or run it as a program (defineProgram)`
    )
  const { config, exampleConfig, calls, simulations, collections, readEntry } = options
  const initialize = options.initialize === false ? undefined : (options.initialize as Initialize | undefined)
  const onMembersChanged = options.onMembersChanged === false ? undefined : options.onMembersChanged
  const assets = options.assets === false ? undefined : options.assets
  const turnedOff = (['assets', 'headers', 'initialize', 'onMembersChanged'] as const).filter(
    name => options[name] === false
  )
  return {
    instar: 'class',
    format: 1,
    ...(assets !== undefined && { assets: { folder: assets, callSite: new Error('assets') } }),
    ...(turnedOff.length > 0 && { turnedOff }),
    contract,
    ...(options.headers === true && { headers: true, endsAtRedirect: true }),
    signsQueries: true,
    implementation: implementation as ClassDefinition['implementation'],
    ...omitUndefined({
      config,
      exampleConfig,
      calls,
      simulations,
      onMembersChanged,
      collections,
      initialize,
      readEntry
    })
  }
}
