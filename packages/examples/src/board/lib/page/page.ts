// The parts of the page that both versions share: the login, the form for a new task, and the messages.
import { CallError, type ClientOf } from '@instar/client/fetch'
import type { BoardContract, TaskRow } from '../contract.ts'
import './style.css'

interface Layout<Task> {
  readonly createTask: (text: string) => Task
  readonly render: (rows: Array<TaskRow<Task>>) => HTMLElement
}

const find = (id: string) => document.getElementById(id) as HTMLElement
const field = (id: string) => (find(id) as HTMLInputElement).value

/** Connects the forms, and renders the tasks after each change. Returns when the peer ends the subscription. */
export async function runPage<Task>(board: ClientOf<BoardContract<Task>>, layout: Layout<Task>): Promise<void> {
  onSubmit('login', button => board[button === 'sign-up' ? 'signUp' : 'logIn'](field('name'), field('password')))
  onSubmit('add', () => board.add(layout.createTask(field('text'))))
  find('log-out').onclick = () => awaitCallAndShowError(board.logOut())
  try {
    for await (const { value } of board.view.watch()) show(value.user, layout.render(value.rows))
  } catch (error) {
    console.error(error)
    offerReload('This page gets no more updates.')
  }
}

/** Shows a notice while the client reconnects. */
export function showConnectionStatus(error: CallError | undefined): void {
  if (error === undefined) find('connection').replaceChildren()
  else if (error.code === 'NotYet') offerReload('This version is not available right now.')
  else find('connection').replaceChildren('Reconnecting…')
}

/** Waits for a call, and shows its error. Returns whether the call has succeeded. */
export async function awaitCallAndShowError(call: Promise<unknown>): Promise<boolean> {
  find('error').textContent = ''
  try {
    await call
    return true
  } catch (error) {
    if (!(error instanceof CallError)) throw error
    const { reason = '', executed } = error.detail
    const outcome = executed === 'no' ? 'Your change was not saved.' : 'Your change may not have been saved.'
    find('error').textContent = error.code === 'Failed' ? reason : outcome
    return false
  }
}

/** Creates an element. A child that is a string becomes text, and never HTML. */
export function createElement<Tag extends keyof HTMLElementTagNameMap>(
  tag: Tag,
  properties: Partial<HTMLElementTagNameMap[Tag]>,
  ...children: Array<Node | string>
): HTMLElement {
  const created = Object.assign(document.createElement(tag), properties)
  created.append(...children)
  return created
}

function show(user: string | null, tasks: HTMLElement): void {
  find('login').hidden = user !== null
  find('app').hidden = find('log-out').hidden = user === null
  find('log-out').textContent = `Log out ${user ?? ''}`
  // Restore the keyboard focus after rendering. This works because each control keeps its id across updates.
  const focused = document.activeElement?.id ?? ''
  find('tasks').replaceChildren(tasks)
  document.getElementById(focused)?.focus({ preventScroll: true })
}

function offerReload(reason: string): void {
  // This runs after each failed attempt to reconnect. Do not replace the same notice again, because its link would lose the focus.
  if (find('connection').textContent.startsWith(reason)) return
  find('connection').replaceChildren(`${reason} `, createElement('a', { href: '/' }, 'Open the current version'))
}

/** Handles a form's submissions, one call at a time. The form is cleared only if the call succeeds and the user has typed nothing since. */
function onSubmit(id: string, send: (button: string | undefined) => Promise<unknown>): void {
  const form = find(id) as HTMLFormElement
  form.onsubmit = async event => {
    event.preventDefault()
    if (form.ariaBusy === 'true') return
    form.ariaBusy = 'true'
    const getText = () => Array.from(form.querySelectorAll('input'), input => input.value).join()
    const sent = getText()
    if ((await awaitCallAndShowError(send(event.submitter?.id))) && getText() === sent) form.reset()
    form.ariaBusy = 'false'
  }
}
