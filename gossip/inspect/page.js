'use strict'
// The server renders the whole page. This script polls it and patches only the elements that differ, which preserves
// focus, selection and scroll position, and lets the nodes in the diagram move smoothly to their new positions.
const reducedMotion = matchMedia('(prefers-reduced-motion: reduce)')
const live = document.getElementById('live'), lost = document.getElementById('lost'), trouble = document.getElementById('trouble')
const minInterval = 1000, maxInterval = 5000, requestTimeout = 15000 // in milliseconds
let timer = 0, request = null, failures = 0, last = new Date().toLocaleTimeString() // last is the time of the latest response
let title = document.title // as the server has rendered it
let took = 0 // duration of the latest request, in milliseconds
let infosDue = performance.now() + minInterval // entries are slow to search in a large replica, so they refresh less often

// identity returns what identifies an element among its siblings, or '' if only its position does. The text of users goes
// into data-key and never into an ID, where it could collide with an ID of the page.
const identity = node => node.id || node.dataset?.key ? node.id + ' ' + (node.dataset.key ?? '') : ''

// hasDraft reports whether a field in the element differs from what the server has put there.
const hasDraft = element => [...element.querySelectorAll('input, textarea')].some(field => field.value !== field.defaultValue)

// morph updates the element was in place to match the element now. It skips elements marked with data-keep, and those marked
// with data-draft while they hold text that the user has not yet sent.
function morph(was, now) {
	if (was.isEqualNode(now) || was.hasAttribute('data-keep') || now.hasAttribute('data-keep')) return
	if (was.hasAttribute('data-draft') && hasDraft(was)) return
	if (was.getAttribute('transform') !== now.getAttribute('transform')) move(was, now)
	for (const {name} of [...was.attributes]) if (!now.hasAttribute(name) && name !== 'open') was.removeAttribute(name)
	for (const {name, value} of now.attributes) if (was.getAttribute(name) !== value) was.setAttribute(name, value)
	const wanted = new Set([...now.children].map(identity)), known = new Map()
	for (const c of [...was.children]) {
		if (!identity(c)) continue
		if (wanted.has(identity(c))) known.set(identity(c), c)
		else c.remove()
	}
	let at = was.firstChild
	const drop = () => {
		const next = at.nextSibling
		at.remove()
		at = next
	}
	for (const child of [...now.childNodes]) {
		const old = identity(child) ? known.get(identity(child)) : at && !identity(at) && at.nodeName === child.nodeName ? at : null
		if (!old) { was.insertBefore(document.importNode(child, true), at); continue }
		// An element that moves loses its focus and scroll position, so drop what has only a position instead.
		while (at && at !== old && !identity(at)) drop()
		if (old === at) at = at.nextSibling
		else was.insertBefore(old, at)
		if (old.nodeType === Node.ELEMENT_NODE) morph(old, child)
		else if (old.data !== child.data) old.data = child.data
	}
	while (at) drop()
	// A field in which the user has typed no longer follows the server's text, even after the typing was undone.
	if (was.hasAttribute('data-draft') && hasDraft(was)) was.querySelector('form').reset()
}

// move animates an element of the diagram from its old position to its new one.
function move(was, now) {
	const place = e => (e.getAttribute('transform') || '').match(/-?\d+/g)
	const from = place(was), to = place(now)
	if (reducedMotion.matches || !from || !to) return
	was.animate([{transform: `translate(${from[0]}px, ${from[1]}px)`}, {transform: `translate(${to[0]}px, ${to[1]}px)`}], {duration: 500, easing: 'ease'})
}

// show patches the document to match page. If the focused element is removed, focus moves to its nearest focusable ancestor.
function show(page) {
	if (!page.getElementById('verdict')) throw new Error('response is not a status page')
	const focused = []
	for (let e = document.activeElement; e; e = e.parentElement) focused.push(e)
	for (const part of ['header', 'main']) morph(document.querySelector(part), page.querySelector(part))
	if (document.activeElement !== focused[0]) focused.find(e => e.isConnected && e.matches('a, button, input, textarea, summary, [tabindex]'))?.focus({preventScroll: true})
	title = page.title
}

// setTitle shows the verdict's mark in the title only while the page knows it to be current.
function setTitle() {
	if (document.body.classList.contains('stale')) document.title = title.replace(/^./, '?')
	else document.title = document.hidden ? title.replace(/^✓ /, '') : title // a hidden page does not refresh
}

// setReachable updates the indicators that show whether the node is responding.
function setReachable(reachable) {
	const gone = reachable ? '' : 'This node has not responded since ' + last + '. Its last known state is shown below.'
	if (lost.textContent !== gone) lost.textContent = gone
	live.textContent = !reachable ? '' : document.querySelector('main.stopped') ? 'Stopped' : 'Live'
	document.body.classList.toggle('stale', !reachable)
	setTitle()
	avoidAlerts()
}

// setTrouble shows the text or nodes that say why a request has failed. Without arguments, it closes that message.
function setTrouble(...message) {
	trouble.replaceChildren(...message)
	avoidAlerts()
}

// avoidAlerts makes the browser scroll an element to below the alerts, which stay at the top of the screen.
function avoidAlerts() {
	document.documentElement.style.scrollPaddingTop = document.getElementById('alerts').offsetHeight + 12 + 'px'
}

async function refresh() {
	clearTimeout(timer)
	if (request) request.abort()
	if (document.hidden) return
	const own = request = new AbortController(), begin = performance.now()
	const late = setTimeout(() => own.abort(), requestTimeout)
	const silent = setTimeout(setReachable, Math.max(5000, 3 * took), false) // a hung process still accepts connections
	const address = new URL(location.href), infos = begin >= infosDue
	if (!infos) address.searchParams.set('infos', 'no')
	let interval = minInterval
	try {
		const response = await fetch(address, {signal: own.signal})
		if (!response.ok) throw new Error(response.status)
		const text = await response.text()
		took = performance.now() - begin
		// If this throws, the entries stay due. A refresh without them would aim the old entry's Delete at the new key.
		show(new DOMParser().parseFromString(text, 'text/html'))
		const delay = Math.min(30000, Math.max(minInterval, 20 * took)) // aim to use at most 5% of one server CPU
		if (infos) infosDue = performance.now() + delay
		else interval = delay
		failures = 0
		last = new Date().toLocaleTimeString()
		setReachable(true)
	} catch (e) {
		if (request !== own) return // superseded by a newer request
		if (++failures > 1) setReachable(false)
		interval = minInterval * 2 ** failures
	} finally {
		clearTimeout(late)
		clearTimeout(silent)
	}
	if (request !== own) return
	timer = setTimeout(refresh, Math.min(maxInterval, interval))
}

// visit refreshes the whole page, including the entries, after the user has done something. That also ends the error of
// the previous action.
function visit() {
	setTrouble()
	infosDue = 0
	return refresh()
}

// withSearches returns the relative URL of address, with the text of the search boxes. A link or a form may have been
// rendered before that text was typed. The URL is relative because the page's own may contain a password.
function withSearches(address) {
	address = new URL(address, location.href)
	for (const box of document.querySelectorAll('[type=search]')) {
		if (box.value) address.searchParams.set(box.name, box.value)
		else address.searchParams.delete(box.name)
	}
	return './' + address.search + address.hash
}

// reveal focuses the element with the given ID, and scrolls to it. Focusing alone leaves an element where it is if any
// part of it is on the screen.
function reveal(id) {
	const element = document.getElementById(id)
	element?.focus({preventScroll: true})
	element?.scrollIntoView({block: id === 'diagram' ? 'nearest' : 'start'})
}

let typing = 0
document.addEventListener('input', event => {
	const box = event.target
	if (box.type !== 'search') return
	clearTimeout(typing)
	typing = setTimeout(() => {
		const address = new URL(location.href)
		address.hash = ''
		if (box.name === 'q') for (const name of ['after', 'key']) address.searchParams.delete(name)
		history.replaceState(null, '', withSearches(address))
		visit()
	}, 250)
})
document.addEventListener('visibilitychange', () => {
	if (document.hidden) setTitle()
	refresh()
})
document.getElementById('dismiss').addEventListener('click', () => setTrouble())

// Handle internal links and POST forms without reloading the page.
addEventListener('popstate', () => {
	for (const box of document.querySelectorAll('[type=search]')) box.value = new URLSearchParams(location.search).get(box.name) ?? ''
	visit()
})
document.addEventListener('click', async event => {
	const link = event.target.closest('a[href^="./"]')
	if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return
	event.preventDefault()
	clearTimeout(typing)
	history.pushState(null, '', withSearches(link.getAttribute('href')))
	const closed = link.id === 'close' && link.closest('#info').dataset.key
	await visit()
	// Closing an entry returns to its row, if the list has it.
	const row = [...document.querySelectorAll('#infos tr')].find(row => row.dataset.key === closed && row.checkVisibility())
	if (!row) return reveal(location.hash.slice(1))
	row.querySelector('a').focus({preventScroll: true})
	row.scrollIntoView({block: 'nearest'})
})
document.addEventListener('submit', async event => {
	const form = event.target, button = event.submitter
	if (form.method !== 'post') return
	event.preventDefault()
	if (button.ariaDisabled) return
	const body = new URLSearchParams(new FormData(form, button))
	button.ariaDisabled = 'true' // setting disabled instead would take the focus away from the button
	try {
		const address = new URL(form.getAttribute('action'), location.href) // location.href omits any password, which fetch would reject
		const response = await fetch(address, {method: 'POST', body})
		const page = new DOMParser().parseFromString(await response.text(), 'text/html')
		setTrouble(...page.getElementById('trouble').childNodes)
		if (!response.ok) return
		form.reset()
		history.replaceState(null, '', withSearches(response.url))
		await visit()
		if (body.has('value')) reveal('info') // show the new entry, as the redirect does without JavaScript
	} catch {
		setTrouble('Request failed: this node is not responding.')
	} finally {
		button.ariaDisabled = null
		if (trouble.textContent) (form.contains(button) ? form : button).scrollIntoView({block: 'nearest'})
	}
})
refresh()
