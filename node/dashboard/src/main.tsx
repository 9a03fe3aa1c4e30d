// Starts the dashboard.
import "./styles/tokens.css";
