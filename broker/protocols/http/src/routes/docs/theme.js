// Follows the dashboard's theme: `?theme=` wins over the user's choice in the dashboard, and that over the system's.
/* global document, location, matchMedia */
{
  const systemIsDark = matchMedia('(prefers-color-scheme: dark)');
  const choice = new URLSearchParams(location.search).get('theme') ?? localStorage.getItem('levada.theme');
  systemIsDark.onchange = () => {
    const isDark = choice ? choice === 'dark' : systemIsDark.matches;
    document.documentElement.dataset.theme = isDark ? 'dark' : 'light';
    // Swagger UI's own dark styles apply wherever reference.css sets no colour.
    document.documentElement.classList.toggle('dark-mode', isDark);
  };
  systemIsDark.onchange();
}
