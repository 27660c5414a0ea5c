// The user's theme preference. The default is the system theme.
const key = 'weir.theme'

export type Theme = 'light' | 'dark' | ''

function stored(): Theme {
  try {
    return (localStorage.getItem(key) as Theme) ?? ''
  } catch {
    return '' // localStorage is unavailable
  }
}

/** applyTheme applies and stores a theme, by default the stored one. */
export function applyTheme(theme: Theme = stored()) {
  if (theme) document.documentElement.dataset.theme = theme
  else delete document.documentElement.dataset.theme
  try {
    if (theme) localStorage.setItem(key, theme)
    else localStorage.removeItem(key)
  } catch {
    // Without localStorage, the theme lasts until the page is closed.
  }
}
