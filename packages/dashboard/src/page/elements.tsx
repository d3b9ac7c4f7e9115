// The elements that all views share. Texts become text nodes, and the content security policy forbids every way to parse a text as HTML.
import { formatDuration } from '@instar/formats/format'
import type { SuggestedCommand } from '@instar/node/control'
import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import { useNetwork } from './api.js'
import { filterAndPaginateRows } from './find-rows.js'

export function Heading({ title, tone, children }: { title: string; tone?: string; children?: ComponentChildren }) {
  return (
    <div class="heading">
      {tone !== undefined && <Icon state={tone} />}
      <div>
        <h1 aria-live="polite">{title}</h1>
        {children && <p class="muted">{children}</p>}
      </div>
    </div>
  )
}

export function Card(props: { title: ComponentChildren; aside?: ComponentChildren; children: ComponentChildren }) {
  return (
    <section class="card">
      <header>
        <h2>{props.title}</h2>
        {props.aside}
      </header>
      {props.children}
    </section>
  )
}

/** Each state has a shape of its own, for readers who cannot tell the colours apart. */
const iconShapes: Readonly<Record<string, string>> = {
  committed: 'M5 8.3l2 2 4-4.4',
  failed: 'M8 4.6v4M8 11.3v.1',
  stopped: 'M5.2 8h5.6',
  upgrading: 'M8 11.2V5M5.4 7.4L8 4.8l2.6 2.6',
  trial: 'M8 4.6V8l2.2 1.6'
}

export function Icon({ state }: { state: string }) {
  return (
    <svg class={`icon ${state}`} viewBox="0 0 16 16" aria-hidden="true">
      <circle cx="8" cy="8" r="7" />
      <path d={iconShapes[state]} />
    </svg>
  )
}

export function Badge({ state, text = state }: { state: string; text?: string }) {
  return <span class={`badge ${state}`}>{text}</span>
}

export function PeerLink({ peer }: { peer: string }) {
  return <a href={`#/peers/${peer}`}>{useNetwork().nameOf(peer)}</a>
}

/** Shows a text that may come from another peer. Peer ids in the text are replaced by names, and nothing is interpreted as markup. */
export function UntrustedText({ text = '' }: { text?: string | undefined }) {
  return <bdi>{useNetwork().withNames(text)}</bdi>
}

/** Shows a sentence that the local peer has produced, and formats the commands in it as code. */
export function TextWithInlineCommands({ text }: { text: string }) {
  return <>{text.split(/`((?:instar |--)[\w …<>=-]+)`/).map((part, i) => (i % 2 === 0 ? part : <code>{part}</code>))}</>
}

/** Shows a time relative to now, as "… ago" or "in …". A tooltip shows the exact time. */
export function RelativeTime({ at }: { at: string }) {
  const aheadMs = Date.parse(at) - useNetwork().nowMs
  return (
    <time dateTime={at} title={formatDateTime(at)}>
      {aheadMs >= 1000 ? `in ${formatDuration(aheadMs)}` : formatAge(-aheadMs)}
    </time>
  )
}

export function formatAge(ageMs: number): string {
  return ageMs < 1000 ? 'just now' : `${formatDuration(ageMs)} ago`
}

const dateFormat = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'short', hourCycle: 'h23' })
const clockFormat = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium', hourCycle: 'h23' })

/** Formats a time in the user's time zone. An invalid time, which another peer may have sent, is returned unformatted. */
export function formatDateTime(at: string | number): string {
  const date = new Date(at)
  return Number.isNaN(date.getTime()) ? String(at) : dateFormat.format(date)
}

/** Formats a time in the user's time zone. The date is included only if it is not today. */
export function formatClockTime(at: string | number, nowMs: number): string {
  return new Date(at).toDateString() === new Date(nowMs).toDateString()
    ? clockFormat.format(new Date(at))
    : formatDateTime(at)
}

/** Shows a list of names with their values. Entries with an empty value are omitted. */
export function DefinitionList({ of }: { of: Readonly<Record<string, ComponentChildren>> }) {
  return (
    <dl class="facts">
      {Object.entries(of).map(
        ([name, value]) =>
          Boolean(value) && (
            <>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </>
          )
      )}
    </dl>
  )
}

/** Shows a table. On a phone, each row becomes a block, and each cell is labelled with its column heading. */
export function Table(props: { head: readonly string[]; rows: readonly ComponentChildren[][]; empty: string }) {
  if (props.rows.length === 0) return <p class="muted">{props.empty}</p>
  return (
    <table>
      <thead>
        <tr>
          {props.head.map(title => (
            <th>{title}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        {props.rows.map(cells => (
          <tr>
            {cells.map((cell, i) => (
              <td data-title={props.head[i]}>{cell}</td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  )
}

/** Shows a command with a button that copies it. */
export function CopyableCommand({ command }: Pick<SuggestedCommand, 'command'>) {
  const [label, setLabel] = useState('Copy')
  const copy = () =>
    void navigator.clipboard.writeText(command).then(
      () => setLabel('Copied'),
      () => setLabel('Not allowed')
    )
  return (
    <div class="command">
      <code>{command}</code>
      <button onClick={copy} onBlur={() => setLabel('Copy')} aria-label={`${label} ${command}`}>
        {label}
      </button>
    </div>
  )
}

export const compareNames = new Intl.Collator(undefined, { numeric: true }).compare

/** A hook that lets the user search a list, filter it by kind, and page through it. Returns the rows to render, and the controls. */
export function useListFilter<Row>(
  rows: readonly Row[],
  textOf: (row: Row) => string,
  kindsOf: (row: Row) => string[]
) {
  const [{ search, kind, page }, set] = useState({ search: '', kind: '', page: 0 })
  const { shown, kinds, current, lastPage, range } = filterAndPaginateRows(
    rows,
    { search, kind, page },
    textOf,
    kindsOf
  )
  const controls = (
    <div class="controls">
      <input
        type="search"
        placeholder="Search"
        aria-label="Search peers"
        value={search}
        onInput={event => set({ search: event.currentTarget.value, kind, page: 0 })}
      />
      <select
        aria-label="Filter peers"
        value={kind}
        onChange={event => set({ search, kind: event.currentTarget.value, page: 0 })}
      >
        <option value="">All ({rows.length})</option>
        {[...kinds.keys()].sort().map(each => (
          <option key={each} value={each}>
            {each} ({kinds.get(each)?.length})
          </option>
        ))}
      </select>
    </div>
  )
  const pager = lastPage > 0 && (
    <div class="controls pager">
      <span class="muted">{range}</span>
      <button disabled={current === 0} onClick={() => set({ search, kind, page: current - 1 })}>
        Previous
      </button>
      <button disabled={current === lastPage} onClick={() => set({ search, kind, page: current + 1 })}>
        Next
      </button>
    </div>
  )
  return { shown, controls, pager }
}
