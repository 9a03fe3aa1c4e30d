// Starts the terminal page.
import "../styles/tokens.css";
